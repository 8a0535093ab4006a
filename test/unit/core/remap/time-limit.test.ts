import { describe, expect, it } from "vitest";
import { step } from "../../../../src/core/remap/machine.ts";
import { type Around, contextOf, nowMs, type Phase, remapIn } from "./facts.ts";

/** Observes the remap every second, and returns when and why it aborts. */
function abortOf(phase: Phase, aroundAt: (second: number) => Around): [number, string] {
  let state = remapIn(phase);
  for (let second = 0; second < 600; second++) {
    const atMs = nowMs + second * 1_000;
    const context = { ...contextOf(state, aroundAt(second)), now: { wallMs: atMs, monotonicMs: atMs } };
    state = step(state, { kind: "observed" }, context).state;
    if (state.record.phase.kind === "aborting") return [second, state.record.phase.why.message];
  }
  throw new Error("the remap has not aborted");
}

describe.each([
  ["preparing", "a"],
  ["arming", "b"],
] as const)("the time limit of %s", (phase, node) => {
  const transferring = (count: (second: number) => number) => (second: number) => ({
    [node]: { flowsTransferred: count(second) },
  });

  it("counts from the last progress of an awaited agent", () => {
    const until25 = transferring((second) => 500 * Math.min(second, 25));
    expect(abortOf(phase, until25)).toEqual([35, expect.stringContaining("timed out after 35 s")]);
  });

  it("ends after six times its length in spite of progress", () => {
    const forEver = transferring((second) => second);
    expect(abortOf(phase, forEver)).toEqual([60, expect.stringContaining("timed out after 60 s")]);
  });

  it("is not prolonged by earlier transfers, or by an agent that the remap does not wait for", () => {
    const around = (second: number) => ({ [node]: { flowsTransferred: 9_000 }, c: { flowsTransferred: second } });
    expect(abortOf(phase, around)).toEqual([10, expect.stringContaining("timed out after 10 s")]);
  });
});
