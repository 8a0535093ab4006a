/** The flip of an edge whose instances announce the address. */
import { expect, it } from "vitest";
import type { Egress } from "../../../../src/core/node/state.ts";
import type { AddressRemaps } from "../../../../src/core/remap/address-remaps.ts";
import type { AgentOrders } from "../../../../src/core/remap/edge.ts";
import { announcingEdge } from "../../../../src/core/remap/edges/announcing.ts";
import type { Proposal } from "../../../../src/core/remap/proposal.ts";
import type { RemapState, SwitchStage } from "../../../../src/core/remap/record.ts";
import type { View } from "../../../../src/core/remap/waits.ts";
import { publicA as address } from "../../../support/fake-cluster.ts";

function remap(source: string, target: string, sourceGeneration: bigint, stage: SwitchStage): RemapState {
  const generations = { sourceGeneration, generation: sourceGeneration + 1n };
  return { record: { address, source, target, ...generations, phase: { kind: "switching", stage } } } as RemapState;
}

/** Whom a remap back to vm-a awaits, while the remap away from it is at this stage and vm-a reports this egress. */
function awaited(stage: SwitchStage, egress: Egress, between: readonly RemapState[] = []): readonly string[] {
  const back = remap("vm-b", "vm-a", 2n, "flip");
  const applied = { addresses: [{ address, generation: 1n, egress, cut: false, onHost: { announce: "lan" } }] };
  const world = { agents: new Map([["vm-a", { name: "vm-a", connected: true, applied }]]) };
  const view = { world, remaps: { flipped: [back, ...between, remap("vm-a", "vm-b", 1n, stage)] } } as unknown as View;
  const flip = announcingEdge({ name: "lan", onHost: true }, "lan").flip(back, view);
  return "waits" in flip ? flip.waits.map(({ node }) => node) : [];
}

it("a remap without following warns about a source that it can't tell to stop announcing (X2)", () => {
  const remarks = (follow: boolean, connected: boolean): string[] => {
    const world = { agents: new Map([["vm-a", { connected }]]) };
    const proposal = { address, source: "vm-a", policy: { follow }, world } as unknown as Proposal;
    return announcingEdge({ name: "lan", onHost: true }, "lan").remarks(proposal);
  };
  expect(remarks(false, false)).toEqual([
    `if the host of vm-a still runs, it announces ${address} too, until its agent is back`,
  ]);
  expect([...remarks(false, true), ...remarks(true, false)]).toEqual([]);
});

it("a remap back does not rely on an announcement that its target was ordered to stop (X2)", () => {
  expect(awaited("return", { kind: "armed", link: 1 })).toEqual(["vm-a"]);
  expect(awaited("return", { kind: "channel", link: 1 })).toEqual(["routers"]);
  expect(awaited("flip", { kind: "armed", link: 1 })).toEqual(["routers"]);
});

it("a remap back relies on the announcement of a target that is the source of a later switch too (X2)", () => {
  const between = [remap("vm-a", "vm-b", 3n, "flip"), remap("vm-b", "vm-a", 2n, "flip")];
  expect(awaited("return", { kind: "armed", link: 1 }, between)).toEqual(["routers"]);
});

it.each([
  ["flip", "flip", ["vm-a", "vm-b", "vm-c"]],
  ["return", "flip", ["vm-b", "vm-c"]],
  ["flip", "return", ["vm-c"]],
] as const)("with two overlapping switches at %s and %s, %j announce the address (X2)", (first, second, announcing) => {
  const flipped = [remap("vm-b", "vm-c", 2n, second), remap("vm-a", "vm-b", 1n, first)];
  const remaps = { base: { address, instance: "vm-a", generation: 1n }, flipped } as unknown as AddressRemaps;
  const orders = { address: { address }, links: [], discards: [], proofs: [] } as unknown as AgentOrders;
  const edge = announcingEdge({ name: "lan", onHost: true }, "lan");
  const announces = (name: string) => edge.atAgent(name, remaps, orders).address?.onHost?.announce === "lan";
  expect(["vm-a", "vm-b", "vm-c"].filter(announces)).toEqual(announcing);
});

it.each([
  [1, 0, {}, "vm-b"],
  [1, 1, {}, "routers"],
  [0, 0, {}, "routers"],
  [1, undefined, {}, "routers"],
  [1, 0, { skipChecks: true }, "routers"],
])(
  "a source with %s BGP sessions, a target with %s and %j: the withdrawal awaits %s (X2)",
  (source, target, policy, node) => {
    const state = { record: { ...remap("vm-a", "vm-b", 1n, "flip").record, policy } } as RemapState;
    const applied = {
      addresses: [{ address, generation: 2n, egress: { kind: "normal" }, onHost: { announce: "routed" } }],
    };
    const agents = new Map([
      ["vm-a", { applied, status: { bgpSessions: source as number | undefined } }],
      ["vm-b", { applied, status: { bgpSessions: target } }],
    ]);
    const view = { world: { agents }, remaps: { flipped: [state] } } as unknown as View;
    expect(announcingEdge({ name: "routed", onHost: true }, "routed").flip(state, view)).toMatchObject({
      waits: [{ node }],
    });
  },
);

it("a return to an instance that still drains gets a warning on a network that filters each machine", () => {
  const { record } = remap("vm-a", "vm-b", 1n, "flip");
  const away = {
    record: { ...record, id: "r1", phase: { kind: "draining" }, owners: [{ remap: "r1", owner: "vm-a" }] },
    live: {},
  };
  const remaps = { base: { generation: 2n }, flipped: [away] };
  const remarks = (target: string, network: { tunnel?: true }): string[] => {
    const proposal = {
      address,
      source: "vm-b",
      target,
      policy: { follow: true },
      world: { agents: new Map() },
      remaps,
    };
    return announcingEdge({ name: "lan", onHost: true, ...network }, "lan").remarks(proposal as unknown as Proposal);
  };
  expect(remarks("vm-a", { tunnel: true })).toEqual([expect.stringContaining("checks TCP windows")]);
  expect([...remarks("vm-c", { tunnel: true }), ...remarks("vm-a", {})]).toEqual([]);
});
