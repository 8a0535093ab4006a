/** What a source reports about the packets that the edge still brings. */
import { describe, expect, it } from "vitest";
import { OldPathWatch, type OldPathWatchParts } from "../../../src/agent/edges/old-path-watch.ts";
import type { AgentState } from "../../../src/core/node/state.ts";

const address = "203.0.113.10";
const stateWith = (entry: object) => ({ addresses: [{ address, ...entry }] }) as unknown as AgentState;
const armed = { egress: { kind: "armed", link: 1 } };

function source() {
  const world = { nowMs: 0, packets: 0n, provoked: 0, answers: false };
  const watch = new OldPathWatch({
    packets: () => world.packets,
    async provoke() {
      world.provoked++;
      if (world.answers) world.packets++;
    },
    clock: { monotonicMs: () => world.nowMs },
  } as unknown as OldPathWatchParts);
  watch.sync(stateWith({ ...armed, guarded: true }));
  /** Returns how often the report has changed. */
  const pass = async (ms: number, stepMs = 250, each = () => undefined as unknown): Promise<number> => {
    let changes = 0;
    for (const endMs = world.nowMs + ms; world.nowMs < endMs; await new Promise(setImmediate)) {
      world.nowMs += stepMs;
      each();
      if (watch.tick()) changes++;
    }
    return changes;
  };
  return { world, watch, pass };
}

describe("the old path of a guarded source (X4)", () => {
  it("is in use while packets come, and needs no keep-alive packets then", async () => {
    const { world, watch, pass } = source();
    expect(await pass(10_000, 250, () => world.packets++)).toBe(0);
    expect([watch.report(), world.provoked]).toEqual([{ oldPathsInUse: [address] }, 0]);
  });

  it("is in use while idle clients answer, and unused two seconds after they have ceased to", async () => {
    const { world, watch, pass } = source();
    world.answers = true;
    expect(await pass(10_000)).toBe(0);
    world.answers = false;
    expect([await pass(2_000), watch.report()]).toEqual([1, {}]);
  });

  it("is unused after two seconds without traffic, but not after a pause of the agent", async () => {
    const { watch, pass } = source();
    expect(await pass(30_000, 30_000)).toBe(0);
    expect([await pass(1_500), watch.report()]).toEqual([1, {}]);
  });

  it.each([armed, { egress: { kind: "channel", link: 1 }, guarded: true }])("is not watched with %j", (entry) => {
    const { watch } = source();
    watch.sync(stateWith(entry));
    expect(watch.report()).toEqual({});
  });
});
