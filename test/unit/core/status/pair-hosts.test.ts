import { expect, it } from "vitest";
import { type PairAddress, pairDrainNotes, pairHostsOf } from "../../../../src/core/status/pair-hosts.ts";

const peer = { address: "10.0.1.12", healthy: true };
const here: PairAddress = { address: "10.0.1.100", holdsHere: true, holders: [], connectionsHere: 3, peers: [peer] };
const there: PairAddress = { ...here, address: "10.0.1.101", holdsHere: false, holders: [peer.address] };
const rows = (...addresses: PairAddress[]): string[] =>
  pairHostsOf(addresses, []).map((row) => `${row.name}: ${row.roles} ${row.states} ${row.addresses}`.trim());

it("a pair has one row for each host, however many addresses it has", () => {
  expect(rows(here, there)).toEqual(["this host: holder up 10.0.1.100", "10.0.1.12: holder up 10.0.1.101"]);
  expect(rows({ ...here, peers: [{ ...peer, healthy: false, drained: true }] })[1]).toBe(
    "10.0.1.12: standby trouble,drained",
  );
});

it("a drained peer that still holds an address is draining", () => {
  expect(rows({ ...there, peers: [{ ...peer, drained: true }] })[1]).toBe("10.0.1.12: holder draining 10.0.1.101");
});

it("a host whose keepalived has stopped is not up", () => {
  expect(pairHostsOf([here], [peer.address]).map(({ states }) => states)).toEqual([["up"], ["partly-down"]]);
});

it.each<[string, PairAddress, string | undefined]>([
  ["up", here, undefined],
  ["draining", { ...here, connectionsHere: 0, drained: true }, "it still holds 10.0.1.100"],
  ["draining", { ...there, drained: true }, "it still has connections"],
  ["drained", { ...there, connectionsHere: 0, drained: true }, undefined],
])("a host of a pair that is %s is told to stay on only while it has clients (case %#)", (state, address, reason) => {
  expect(pairHostsOf([address], [])[0]?.states).toEqual([state]);
  expect(pairDrainNotes([address])[0]?.text).toBe(reason && `Don't switch this drained host off: ${reason}.`);
});
