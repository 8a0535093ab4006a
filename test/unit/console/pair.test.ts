import { expect, it } from "vitest";
import { fleetOf } from "../../../services/console/model/fleet.ts";
import { emptySnapshot } from "../../../services/console/model/tables.ts";
import { verdictOfMove } from "../../../services/console/model/verdict.ts";
import { type HostFacts, tablesOfPair } from "../../../services/console/pair/rows.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { RecordedMove } from "../../../src/floating/history/moves.ts";

const [address, peer] = ["2001:db8::100" as IpAddress, "2001:db8::12" as IpAddress];
const unused = { address, holdsHere: false, tcp: 0, udp: 0, stillAddressed: false };
const drained: RecordedMove = {
  address,
  peer,
  state: "drained",
  atMs: 0,
  connections: 9,
  remaining: 0,
  cut: 0,
  letGo: 0,
};
const facts: HostFacts = {
  ...{ name: "lb1", version: "1", nowMs: 5_000, busy: [], moves: [] },
  peers: new Map([[address, [{ address: peer, role: "holder" }]]]),
  groups: new Map([[address, { ports: [], networks: [], ages: [] }]]),
};
const tablesWith = (more: Partial<HostFacts>) => ({
  ...emptySnapshot.tables,
  ...tablesOfPair({ ...facts, ...more }, new Map()),
});
const statesOf = (name: string, more: Partial<HostFacts>) =>
  fleetOf(tablesWith(more)).find(({ row }) => row.name === name)?.states;

it("calls this host free only if baton floating wait has nothing to wait for", () => {
  expect(statesOf("lb1", {})).toEqual(["free"]);
  expect(statesOf("lb1", { busy: [{ ...unused, holdsHere: true }] })).toEqual(["serving"]);
  for (const reason of [{ tcp: 1 }, { udp: 1 }, { stillAddressed: true }])
    expect(statesOf("lb1", { busy: [{ ...unused, ...reason }] })).toEqual(["draining"]);
});

it.each(["idle", "busy"] as const)("does not call a peer free that is %s", (role) => {
  expect(statesOf(peer, { peers: new Map([[address, [{ address: peer, role }]]]) })).toEqual([role]);
});

it("takes the count of a drain from the kernel if the history is behind", () => {
  const { moves } = tablesWith({
    moves: [{ ...drained, state: "draining", remaining: 9 }],
    busy: [{ ...unused, tcp: 4 }],
  });
  expect([...moves.values()]).toMatchObject([{ source: "lb1", target: peer, connections: 9, remaining: 4 }]);
});

it.each<[Partial<RecordedMove>, string]>([
  [{}, "good"],
  [{ cut: 1 }, "warn"],
  [{ letGo: 1 }, "warn"],
  [{ peer: undefined }, "warn"],
  [{ state: "unplanned" }, "warn"],
  [{ state: "arrived", letGo: 1 }, "warn"],
  [{ state: "rebooted", remaining: 2 }, "bad"],
])("judges a move with %o as %s", (more, tone) => {
  const { moves } = tablesWith({ moves: [{ ...drained, ...more }] });
  expect(Array.from(moves.values(), (move) => verdictOfMove(move)[0])).toEqual([tone]);
});
