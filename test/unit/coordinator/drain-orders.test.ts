/** When the leader tells a draining instance that its addresses have left, and that its hook is due (V32). */
import { expect, it, vi } from "vitest";
import { DrainOrders } from "../../../src/coordinator/evacuations/drain-orders.ts";
import type { ClusterState } from "../../../src/coordinator/state/cluster-state.ts";
import { ownKeyPrefix } from "../../../src/core/api/evacuation.ts";
import type { EvacuationRecord } from "../../../src/core/evacuation/progress.ts";
import { systemClock } from "../../../src/runtime/clock.ts";

/** Long enough for every wait that time alone can end. */
const longMs = 600_000;

const remap = (
  phase: string,
  { id = "r1", source = "vm-a", target = "vm-b", waits = [] as string[] } = {},
): object => ({
  record: { id, source, target, phase: { kind: phase } },
  live: { waits: waits.map((kind) => ({ kind })) },
});

function evacuation(id: string, remapId = "r1", more: object = {}): EvacuationRecord {
  const moves = [{ remap: remapId, state: "draining" }];
  const record = { id, source: "vm-a", idempotencyKey: "key", phase: "draining", moves, drain: { ignorePorts: [] } };
  return { ...record, ...more } as unknown as EvacuationRecord;
}

/** vm-a is in the drain "d1", whose only address has moved to vm-b. */
function leader(own = [evacuation("d1")]) {
  const facts = { held: [] as string[], open: [remap("draining")], clients: ["served"], nowMs: 5_000 };
  const told = new Map<string, unknown>();
  const cluster = {
    awaitingClients: new Set<string>(),
    readyToLeave: new Set<string>(),
    nodes: new Map(),
    heldBy: () => facts.held,
    openRemapsAt: vi.fn(() => facts.open),
    drainView: () => ({ movedClients: facts.clients.map((outcome) => ({ outcome })) }),
    setHostDrain: (instance: string, order: unknown) => told.set(instance, order),
  };
  const orders = new DrainOrders(cluster as unknown as ClusterState, {
    ...systemClock,
    monotonicMs: () => facts.nowMs,
  });
  orders.note("vm-a", own);
  const orderAfter = (ms: number): unknown => {
    facts.nowMs += ms;
    orders.review();
    return told.get("vm-a");
  };
  return { facts, cluster, orders, orderAfter, told: () => told.get("vm-a") };
}

const [waiting, due] = [false, true].map((isHookDue) => ({ id: "d1", isHookDue }));

it("the hook is due a second after the addresses have left, and stays so after the remaps have ended", () => {
  const { facts, orderAfter } = leader();
  expect([0, 999, 1].map(orderAfter)).toEqual([waiting, waiting, due]);
  facts.clients = ["refused"];
  expect(orderAfter(1)).toEqual(due);
  facts.open = [];
  expect(orderAfter(longMs)).toEqual(due);
});

it.each([
  ["is being finalized", [remap("finalizing")], waiting],
  [
    "drains, beside a remap between other hosts",
    [remap("draining"), remap("preparing", { id: "r2", source: "vm-c" })],
    waiting,
  ],
  ["drains, beside a remap that has not switched", [remap("draining"), remap("switching", { id: "r2" })], undefined],
  [
    "drains, beside a remap to this host",
    [remap("draining"), remap("preparing", { id: "r2", source: "vm-c", target: "vm-a" })],
    undefined,
  ],
  ["drains, beside a remap that is not the drain's", [remap("draining"), remap("draining", { id: "r2" })], waiting],
  ["is not among the open ones", [remap("draining", { id: "r2" })], undefined],
])("the order while the drain's remap %s", (_name, open, order) => {
  const { facts, orderAfter } = leader();
  facts.open = open;
  expect(orderAfter(0)).toEqual(order);
});

it("an address that comes back withdraws the order, and the second begins anew", () => {
  const { facts, cluster, orderAfter } = leader();
  expect([0, 1_000].map(orderAfter)).toEqual([waiting, due]);
  facts.held = ["203.0.113.10"];
  cluster.openRemapsAt.mockClear();
  // A host with thousands of addresses has as many remaps, so the leader does not go through them.
  expect([orderAfter(1), cluster.openRemapsAt.mock.calls]).toEqual([undefined, []]);
  facts.held = [];
  expect([1, 999, 1].map(orderAfter)).toEqual([waiting, waiting, due]);
});

it.each([
  ["check", waiting],
  ["share", waiting],
  ["flows", due],
])("a remap that waits for %s leaves the order %j", (kind, order) => {
  const { facts, orderAfter } = leader();
  facts.open = [remap("draining"), remap("draining", { id: "r2", waits: ["linger", kind] })];
  expect([0, longMs].map(orderAfter)).toEqual([waiting, order]);
  facts.open = [remap("draining")];
  expect([0, 1_000].map(orderAfter)).toEqual([order, due]);
});

it("refused clients hold the hook back, except at a shutdown", () => {
  const shutdown = evacuation("d1", "r1", { drain: undefined, idempotencyKey: `${ownKeyPrefix("vm-a")}1` });
  const results = [leader(), leader([shutdown])].map(({ facts, cluster, orderAfter }) => {
    facts.clients = ["served", "refused"];
    return [[0, longMs].map(orderAfter)[1], [...cluster.awaitingClients]];
  });
  expect(results).toEqual([
    [waiting, ["vm-a"]],
    [due, []],
  ]);
});

it("news of the same drain keep its order, and another drain begins without one", () => {
  const { facts, orders, orderAfter, told } = leader();
  expect([0, 1_000].map(orderAfter)).toEqual([waiting, due]);
  orders.note("vm-a", [evacuation("d1")]);
  expect([told(), orderAfter(0)]).toEqual([due, due]);
  orders.note("vm-a", [evacuation("d1"), evacuation("d2", "r2")]);
  facts.open = [remap("draining", { id: "r2" })];
  expect([told(), orderAfter(0)]).toEqual([undefined, { id: "d2", isHookDue: false }]);
});

it("a resume ends the order at once", () => {
  const { cluster, orders, orderAfter, told } = leader();
  expect([0, 1_000].map(orderAfter)).toEqual([waiting, due]);
  orders.note("vm-a", [evacuation("d1"), evacuation("u1", "r2", { undo: true, phase: "moving" })]);
  expect([told(), orderAfter(longMs), cluster.awaitingClients.size]).toEqual([undefined, undefined, 0]);
});
