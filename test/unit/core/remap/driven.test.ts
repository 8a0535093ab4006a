/** The guard of sources at an edge with a driver, and the end of the flip. */
import { describe, expect, it } from "vitest";
import type { AgentAddress } from "../../../../src/core/node/state.ts";
import type { AddressRemaps } from "../../../../src/core/remap/address-remaps.ts";
import { drivenEdge } from "../../../../src/core/remap/edges/driven.ts";
import { observeFlip } from "../../../../src/core/remap/flip.ts";
import { type PhaseState, type RemapState, type SwitchStage, switchStages } from "../../../../src/core/remap/record.ts";
import type { Context } from "../../../../src/core/remap/transition.ts";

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

describe("a flip that the provider has confirmed (X4)", () => {
  const address = "203.0.113.10";
  const hearing = { connected: true, status: { oldPathsInUse: [address] } };

  /** Returns the stage after a look at each of the times. */
  function stageAfter(
    timesMs: readonly number[],
    source: object,
    followedPackets = 0n,
    more = {},
    flipped: object[] = [],
  ): unknown {
    const { record } = remap(2n, "vm-a", "vm-b", { kind: "switching", stage: "flip" });
    const own = { address, edge: { name: "cloud" }, owners: [{ owner: "vm-a", link: 1 }], ...more };
    const live = { waits: [], driver: { kind: "moved", isCertain: true } };
    const target = { connected: true, status: { links: [{ id: 1, followedPackets }] } };
    const view = {
      remaps: { flipped },
      world: { agents: new Map(Object.entries({ "vm-a": source, "vm-b": target })) },
    };
    let state = { record: { ...record, ...own }, live } as unknown as RemapState;
    for (const ms of timesMs)
      ({ state } = observeFlip(state, { view, now: { wallMs: ms, monotonicMs: ms } } as unknown as Context));
    return "stage" in state.record.phase && state.record.phase.stage;
  }

  it("lasts while the source hears clients and the target does not, for at most a minute", () => {
    expect(stageAfter([0, 59_999], hearing)).toBe("flip");
    expect(stageAfter([0, 60_000], hearing)).toBe("return");
  });

  it("ends with a packet at the target", () => {
    expect(stageAfter([0], hearing, 1n)).toBe("return");
  });

  it("lasts a minute if it is the return of a move whose packets were still awaited", () => {
    const { record } = remap(1n, "vm-b", "vm-a", { kind: "switching", stage: "flip" });
    const away = [{ record, live: { driver: { kind: "moved" } } }];
    const stages = [59_999, 60_000].map((ms) => stageAfter([0, ms], { connected: true, status: {} }, 1n, {}, away));
    expect(stages).toEqual(["flip", "return"]);
  });

  it("waits for a packet if the source is too old to say, and still follows flows of the target", () => {
    const old = { connected: true, status: {}, hello: { features: ["edges"] } };
    const away = [remap(1n, "vm-b", "vm-a", draining)];
    expect([0n, 1n].map((packets) => stageAfter([0], old, packets, {}, away))).toEqual(["flip", "return"]);
    expect(stageAfter([0], old)).toBe("return");
  });

  it("ends at once if the source hears nobody, is too old to say, or may be dead", () => {
    expect(stageAfter([0], { connected: true, status: {} })).toBe("return");
    expect(stageAfter([0], { ...hearing, connected: false })).toBe("return");
    expect(stageAfter([0], hearing, 0n, { failover: { unattended: true } })).toBe("return");
  });
});
