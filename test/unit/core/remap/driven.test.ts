/** The guard of sources at an edge with a driver, when remaps overlap. */
import { describe, expect, it } from "vitest";
import type { AgentAddress } from "../../../../src/core/node/state.ts";
import type { AddressRemaps } from "../../../../src/core/remap/address-remaps.ts";
import { drivenEdge } from "../../../../src/core/remap/edges/driven.ts";
import { type PhaseState, type RemapState, type SwitchStage, switchStages } from "../../../../src/core/remap/record.ts";

const switching: PhaseState = { kind: "switching", stage: "retire" };
const draining: PhaseState = { kind: "draining", cut: false };

function remap(generation: bigint, source: string, target: string, phase: PhaseState, follow = true): RemapState {
  return {
    record: { generation, source, target, phase, owners: [], policy: { follow } },
  } as unknown as RemapState;
}

/** `placed`: the generation of the last switch that is complete. */
function isGuarded(name: string, placed: bigint, flipped: readonly RemapState[], cut = false): boolean {
  const address = { egress: { kind: "normal" }, cut } as AgentAddress;
  const remaps = { base: { generation: placed }, flipped } as AddressRemaps;
  const orders = { address, links: [], discards: [], proofs: [] };
  return drivenEdge({ name: "cloud", onHost: false }).atAgent(name, remaps, orders).address?.guarded === true;
}

describe("a source behind a driver (X4)", () => {
  const [first, onward] = [remap(2n, "vm-a", "vm-b", draining), remap(3n, "vm-b", "vm-c", switching)];

  it("stays guarded until the end of a switch that has overtaken its own", () => {
    expect(isGuarded("vm-a", 1n, [onward, remap(2n, "vm-a", "vm-b", switching)])).toBe(true);
    expect(isGuarded("vm-a", 1n, [onward, first])).toBe(true);
    expect(isGuarded("vm-a", 3n, [remap(3n, "vm-b", "vm-c", draining), first])).toBe(false);
  });

  it("is not guarded again after its own switch was complete", () => {
    expect(isGuarded("vm-a", 2n, [onward, first])).toBe(false);
  });

  it("is guarded before and after its resets if it is not followed", () => {
    const guardedAt = (stage: SwitchStage): boolean =>
      isGuarded("vm-a", 1n, [remap(2n, "vm-a", "vm-b", { kind: "switching", stage }, false)], stage !== "flip");
    expect(switchStages.filter((stage) => !guardedAt(stage))).toEqual(["return"]);
  });

  it("may send resets when it cuts, or holds the address again", () => {
    expect(isGuarded("vm-a", 1n, [onward, first], true)).toBe(false);
    expect(isGuarded("vm-a", 1n, [remap(3n, "vm-b", "vm-a", switching), first])).toBe(false);
  });
});
