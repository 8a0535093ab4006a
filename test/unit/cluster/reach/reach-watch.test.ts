import pino from "pino";
import { describe, expect, it } from "vitest";
import { callDeadlineMs } from "../../../../src/cluster/reach/callers.ts";
import { ReachWatch } from "../../../../src/cluster/reach/reach-watch.ts";
import type { PathFault } from "../../../../src/core/api/reach.ts";
import { type Need, roundMs } from "../../../../src/core/reach/needs.ts";
import { SimulatedClock } from "../../../support/simulated-clock.ts";

const tracker: Need = { service: "tracker", endpoint: "10.0.0.1:7410", rounds: 1 };

function watching(first: readonly Need[]) {
  const clock = SimulatedClock.withoutEventLoop();
  const own = clock.fork();
  const state = { needs: first, fault: undefined as PathFault | undefined, calls: 0, changes: 0, closed: 0 };
  const watch = new ReachWatch({
    needs: () => state.needs,
    callerOf: () => ({
      async call(_need, signal) {
        const { fault } = state;
        state.calls++;
        await own.sleep(fault === undefined || fault === "refused" ? 1 : callDeadlineMs, signal);
        return fault;
      },
      [Symbol.dispose]: () => void state.closed++,
    }),
    onChange: () => void state.changes++,
    clock: own,
    log: pino({ level: "silent" }),
  });
  watch.refresh();
  return { clock, own, state, watch };
}

describe("the watch of needed services", () => {
  it("names a closed port within 27 s, and drops it within 6 s of the repair", async () => {
    const { clock, state, watch } = watching([tracker]);
    await clock.advance(10);
    state.fault = "no-connection";
    await clock.advance(27_000);
    expect(watch.unreached).toEqual([{ service: "tracker", endpoint: tracker.endpoint, fault: "no-connection" }]);
    state.fault = undefined;
    await clock.advance(6_000);
    expect([watch.unreached, state.changes]).toEqual([[], 2]);
  });

  it("calls each service once in its rounds, and reports nothing at rest", async () => {
    const { clock, state } = watching([1, 2, 3].map((host) => ({ ...tracker, endpoint: `h${host}:1`, rounds: 3 })));
    await clock.advance(6 * roundMs + 10);
    expect([state.calls, state.changes]).toEqual([6, 0]);
  });

  it.each([
    ["a service that restarts", tracker, 9_000],
    ["an agent's tracker that starts slowly", { ...tracker, hosted: "assigned" }, 28_000],
    ["an agent's tracker without shards", { ...tracker, hosted: "idle" }, 120_000],
  ] as const)("raises no alarm about %s (M17)", async (_what, need, refusedMs) => {
    const { clock, state, watch } = watching([]);
    Object.assign(state, { needs: [need], fault: "refused" });
    watch.refresh();
    await clock.advance(refusedMs);
    state.fault = undefined;
    await clock.advance(roundMs);
    expect([state.calls > 3, state.changes]).toEqual([true, 0]);
  });

  it("names dropped packets to a tracker that has no shards yet", async () => {
    const { clock, state, watch } = watching([{ ...tracker, hosted: "idle" }]);
    state.fault = "no-connection";
    await clock.advance(27_000);
    expect(watch.unreached).toHaveLength(1);
  });

  it("counts no call during which its own process stood still", async () => {
    const { clock, own, state } = watching([tracker]);
    state.fault = "no-answer";
    for (let count = 0; count < 20; count++) {
      own.pause(3_500);
      await clock.advance(3_700);
    }
    expect([state.calls > 3, state.changes]).toEqual([true, 0]);
  });

  it("forgets a service that is no longer needed, and closes its connection", async () => {
    const { clock, state, watch } = watching([tracker]);
    state.fault = "refused";
    await clock.advance(27_000);
    state.needs = [];
    await clock.advance(2_000);
    const { calls } = state;
    await clock.advance(2 * roundMs);
    expect([watch.unreached, state.changes, state.closed, state.calls]).toEqual([[], 2, 1, calls]);
  });
});
