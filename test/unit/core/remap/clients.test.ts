/** What a remap notes about its clients, and which cuts of single clients it orders. */
import { expect, it } from "vitest";
import type { ClientReport } from "../../../../src/core/node/clients.ts";
import { noteClients } from "../../../../src/core/remap/clients.ts";
import { cutSome } from "../../../../src/core/remap/cuts.ts";
import type { RemapState } from "../../../../src/core/remap/record.ts";
import type { StateIn } from "../../../../src/core/remap/transition.ts";
import { ip } from "../../../support/flows.ts";
import { address, contextOf, linkWith, type Node, nowMs, remapIn } from "./facts.ts";

const reporting = (more: Partial<ClientReport> = {}): Node => ({
  clients: [{ address, generation: 2n, reached: false, ...more }],
});
const noted = (state: RemapState, b: Node) => noteClients(state, contextOf(state, { b }));

it("a remap remembers that a followed packet has reached its target, also after the counter is gone", () => {
  expect(noted(remapIn("draining"), linkWith({ followedPackets: 1n })).live.reached).toBe(true);
  expect(noted(remapIn("draining"), linkWith()).live.reached).not.toBe(true);
});

it.each([
  [{}, { reached: false }],
  [{ reached: true }, { reached: true }],
  [{ servedAgoMs: 5 }, { reached: true, firstServedAtMs: nowMs - 5 }],
])("the target's report %j is stored as %j (R30)", (report, clients) => {
  expect(noted(remapIn("draining"), reporting(report)).record.clients).toStrictEqual(clients);
});

it("a remap notes only those served ports as its clients' at which the source has connections", () => {
  const state = remapIn("draining", { servedPorts: ["tcp/80", "tcp/443"] });
  const portsWith = (censuses: unknown[]) =>
    noteClients(state, contextOf(state, { a: { censuses } as Node })).live.clientPorts;
  expect(portsWith([{ address, ports: [{ name: "tcp/443" }] }])).toEqual(["tcp/443"]);
  expect(portsWith([])).toBeUndefined();
});

it("a cut of one client is no repetition of another client's cut (R24)", () => {
  const [first, second] = [ip("198.51.100.1"), ip("198.51.100.2")];
  const state = remapIn("draining", { cuts: [{ id: 1, client: first, overMs: 0 }] });
  const cutAfter = (client: typeof first) =>
    cutSome(state as StateIn<"draining">, { kind: "cut-some", client }, contextOf(state)).state.record.cuts;
  expect(cutAfter(second)).toMatchObject([{ client: first }, { client: second }]);
  expect(cutAfter(first)).toMatchObject([{ client: first }]);
});
