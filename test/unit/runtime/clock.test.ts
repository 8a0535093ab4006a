/** The contract of a clock, tested on the system's clock and on the simulated one. */
import { once } from "node:events";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { describe, expect, it } from "vitest";
import { nextTurn, systemClock } from "../../../src/runtime/clock.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const simulated = new SimulatedClock();
const { signal } = new AbortController();

describe.each([
  { name: "system's", clock: systemClock, finish: (work: Promise<unknown>) => work },
  { name: "simulated", clock: simulated, finish: (work: Promise<unknown>) => simulated.finish("the work", work) },
])("the $name clock", ({ clock, finish }) => {
  it("ends a sleep with the reason of its signal", async () => {
    const end = new AbortController();
    const sleeping = clock.sleep(60_000, end.signal);
    end.abort(new Error("enough"));
    await expect(sleeping).rejects.toThrow("enough");
    await expect(clock.sleep(0, end.signal)).rejects.toThrow("enough");
  });

  it("aborts a timeout with a TimeoutError, or earlier with the reason of the other signal", async () => {
    await expect(finish(clock.sleep(60_000, clock.timeout(1, signal)))).rejects.toMatchObject({ name: "TimeoutError" });
    expect(clock.timeout(1, AbortSignal.abort("earlier")).reason).toBe("earlier");
  });

  it.each([30 * 86_400_000, Number.POSITIVE_INFINITY])("does not end a wait of %d ms early", async (ms) => {
    const ended: string[] = [];
    const end = new AbortController();
    const sleeping = clock.sleep(ms, end.signal).then(
      () => ended.push("sleep"),
      () => undefined,
    );
    using _timer = clock.after(ms, () => ended.push("after"));
    clock.timeout(ms).addEventListener("abort", () => ended.push("timeout"));
    await finish(clock.sleep(5, signal));
    end.abort();
    await sleeping;
    expect(ended).toEqual([]);
  });

  it("runs deferred work in order, after the promise callbacks", async () => {
    const ran: string[] = [];
    for (const name of ["first", "second"]) clock.defer(() => ran.push(name));
    queueMicrotask(() => ran.push("callback"));
    await finish(nextTurn(clock));
    expect(ran).toEqual(["callback", "first", "second"]);
  });

  it("runs timers until they are disposed", async () => {
    const ran: string[] = [];
    const { promise, resolve } = Promise.withResolvers<void>();
    clock.after(1, () => ran.push("disposed"))[Symbol.dispose]();
    const repeated = clock.every(1, () => {
      if (ran.push("repeated") < 2) return;
      repeated[Symbol.dispose]();
      clock.after(5, resolve);
    });
    await finish(promise);
    expect(ran).toEqual(["repeated", "repeated"]);
  });
});

it("a timeout inside AbortSignal.any aborts after a garbage collection", { timeout: 5_000 }, async () => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as () => void;
  const either = AbortSignal.any([signal, systemClock.timeout(50, signal)]);
  await nextTurn(systemClock);
  collect();
  if (!either.aborted) await once(either, "abort");
});

it("a disposed fork of a simulated clock runs no timers, and the others continue", async () => {
  const clock = new SimulatedClock();
  const [crashed, running] = [clock.fork(), clock.fork()];
  const ran: string[] = [];
  crashed.after(10, () => ran.push("crashed"));
  running.after(20, () => ran.push(`running at ${running.monotonicMs()}`));
  crashed[Symbol.dispose]();
  await clock.advance(30);
  expect([ran, clock.monotonicMs()]).toEqual([["running at 20"], 30]);
});
