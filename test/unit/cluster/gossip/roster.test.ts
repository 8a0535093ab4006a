/** What single rumours change at one member. */
import { describe, expect, it } from "vitest";
import { type GossipCounters, noCounts } from "../../../../src/cluster/gossip/counters.ts";
import { Deadlines } from "../../../../src/cluster/gossip/deadlines.ts";
import type { LoadReport, Rumour } from "../../../../src/cluster/gossip/message.ts";
import { encodePacket } from "../../../../src/cluster/gossip/wire.ts";
import { alive, dead, LoneMember, left, suspect } from "./lone-member.ts";
import { profileOf } from "./small-cluster.ts";

const elsewhere = { address: "10.9.9.9:1" };
const versions = (min: number, max: number, current: number) => ({ versions: { min, max, current } });
const metadata = (...bytes: number[]) => ({ metadata: Uint8Array.from(bytes) });

it.each<[string, Rumour[], Rumour, string[], boolean, Partial<GossipCounters>]>([
  ["a new member", [], alive(7, 0), ["n7 joined"], true, {}],
  ["a known incarnation", [], alive(1, 1), [], false, {}],
  ["a new incarnation", [], alive(1, 2), [], true, {}],
  ["longer metadata", [], alive(1, 2, metadata(1)), ["n1 updated"], true, {}],
  ["other metadata", [alive(1, 2, metadata(1, 2))], alive(1, 3, metadata(1, 3)), ["n1 updated"], true, {}],
  ["the same metadata", [alive(1, 2, metadata(1, 2))], alive(1, 3, metadata(1, 2)), [], true, {}],
  ["another lowest version", [], alive(1, 2, versions(0, 1, 1)), ["n1 updated"], true, {}],
  ["another highest version", [], alive(1, 2, versions(1, 2, 1)), ["n1 updated"], true, {}],
  [
    "another current version",
    [alive(1, 2, versions(1, 2, 1))],
    alive(1, 3, versions(1, 2, 2)),
    ["n1 updated"],
    true,
    {},
  ],
  ["a member with only older versions", [], alive(7, 1, versions(0, 0, 0)), [], false, { refusedMembers: 1 }],
  ["a return after a death", [dead(1)], alive(1, 2), ["n1 joined"], true, { deaths: 1 }],
  ["a return after a leave", [left(1)], alive(1, 2), ["n1 joined"], true, {}],
  ["a name at a second address", [], alive(1, 1, elsewhere), ["n1 conflict"], false, { conflicts: 1 }],
  ["an earlier address of a member", [], alive(1, 0, elsewhere), [], false, {}],
  ["an earlier address of this member", [], alive(0, 0, elsewhere), [], false, {}],
  ["a suspicion", [], suspect(1), ["n1 suspect"], true, { suspicions: 1 }],
  ["a repeated suspicion", [suspect(1)], suspect(1), [], false, { suspicions: 1 }],
  ["a confirmation", [suspect(1)], suspect(1, 1, "n3"), [], true, { suspicions: 1, confirmations: 1 }],
  ["a suspicion of a later incarnation", [suspect(1)], suspect(1, 2), [], true, { suspicions: 2 }],
  ["a suspicion of an earlier incarnation", [], suspect(1, 0), [], false, {}],
  ["a confirmation after a death", [suspect(1), dead(1)], suspect(1, 1, "n3"), [], false, { suspicions: 1, deaths: 1 }],
  ["a repeated death", [dead(1)], dead(1), [], false, { deaths: 1 }],
])(
  "a member that hears of %s reports, spreads and counts what is new (M3)",
  (_what, earlier, rumour, events, isSpread, counts) => {
    const member = new LoneMember(4).hear(0, ...earlier);
    member.did();
    member.rumours();
    expect(member.hear(1, rumour).did()).toEqual(events);
    expect(member.rumours()).toEqual(isSpread ? [rumour] : []);
    expect(member.counters).toEqual({ ...noCounts(), ...counts });
  },
);

it("a refuted suspicion never makes its member dead (M1)", () => {
  const member = new LoneMember(2).hear(0, suspect(1), suspect(2), alive(1, 2));
  member.roster.judge(3_600_000);
  expect(member.did()).toEqual(["n1 suspect", "n2 suspect", "n1 refuted", "n2 dead"]);
});

it("a dead member keeps its name for 30 s, and a live one for good (M1)", () => {
  const member = new LoneMember(2).hear(5_000, dead(1));
  expect(member.hear(35_000, alive(1, 9, elsewhere)).did()).toEqual(["n1 dead", "n1 conflict"]);
  expect(member.hear(35_001, alive(1, 1, elsewhere)).did()).toEqual(["n1 joined"]);
  expect(member.hear(900_000, alive(2, 9, elsewhere)).did()).toEqual(["n2 conflict"]);
});

it("conflicts are reported once a minute", () => {
  const member = new LoneMember(1);
  expect([1_000, 60_999, 61_000].map((nowMs) => member.hear(nowMs, alive(1, 1, elsewhere)).did().length)).toEqual([
    1, 0, 1,
  ]);
});

it("a member corrects known accusers, once in a gossip interval", () => {
  const member = new LoneMember(2);
  expect(member.hear(0, suspect(0, 0, "n0"), suspect(0, 0, "stranger")).did()).toEqual([]);
  expect([0, 199, 200].map((nowMs) => member.hear(nowMs, suspect(0, 0)).did().length)).toEqual([1, 0, 1]);
});

it("a member outbids a later incarnation of itself, and doubts its own health (M2)", () => {
  const member = new LoneMember(1).hear(0, alive(0, 5));
  expect(member.rumours()).toEqual([alive(0, 6)]);
  expect([member.counters.refutations, member.roster.awareness.score]).toEqual([1, 1]);
});

it("a member that leaves answers no rumour about itself (M6)", () => {
  const member = new LoneMember(2);
  member.roster.leave(0);
  expect(member.hear(1, suspect(0), suspect(0, 0), alive(0, 5, elsewhere)).did()).toEqual([]);
  expect(member.rumours()).toEqual([left(0)]);
});

it("a member that is gone is forgotten after its time, and its successor in the table inherits nothing", () => {
  const member = new LoneMember(3, { reapMs: 100 }).hear(10, dead(1)).hear(11, left(2));
  const { table } = member.roster;
  member.loads.receive({ name: "n1", incarnation: 4, version: 4, level: 4 });
  member.roster.leave(0);
  member.roster.reap(111);
  expect([...table.slots()].map((slot) => table.name(slot))).toEqual(["n0", "n2", "n3"]);
  expect([table.size, ...["n0", "n1", "n2", "n3"].map((name) => table.find(name))]).toEqual([3, 0, -1, 2, 3]);
  member.hear(200, alive(7, 1)).hear(300, alive(7, 2));
  expect(table.entry(1)).toMatchObject({ profile: { name: "n7" }, load: { incarnation: 0, version: 0, level: 0 } });
  expect(table.changedAtMs(1)).toBe(200);
});

it("a table that grows keeps all facts of its members", () => {
  const member = new LoneMember(0);
  const { table } = member.roster;
  const all = Array.from({ length: 40 }, (_, index) => index + 1);
  const reportOf = (n: number): LoadReport => ({ name: `n${n}`, incarnation: n, version: n, level: n % 8 });
  for (const n of all) member.hear(n, alive(n, n)).loads.receive(reportOf(n));
  expect(all.map((n) => [table.incarnation(n), table.changedAtMs(n), table.loadReport(n)])).toEqual(
    all.map((n) => [n, n, reportOf(n)]),
  );
  const kept = all.filter((n) => n % 3 === 0);
  for (const n of all) member.hear(50, kept.includes(n) ? alive(n, 99) : dead(n, n));
  expect(table.live.toSorted((a, b) => a - b)).toEqual([0, ...kept]);
  const round = () => kept.map(() => member.roster.order.next());
  const [first, second] = [round(), round()];
  expect([new Set(first), new Set(second)]).toEqual([new Set(kept), new Set(kept)]);
  expect(new Set([kept, first, second].map(String)).size).toBe(3);
  member.hear(60, alive(1, 99));
  expect([...round(), ...round()]).toContain(1);
});

it("digests depend only on the live members, however a member has learnt of them", () => {
  const digestsAfter = (...rumours: Rumour[]) => new LoneMember(1).hear(0, ...rumours).roster.table.digests;
  expect(digestsAfter(suspect(1), alive(1, 2), alive(5, 1), dead(5))).toEqual(digestsAfter(alive(1, 2)));
  expect(new Set([digestsAfter(), digestsAfter(suspect(1)), digestsAfter(alive(1, 2))].map(String)).size).toBe(3);
});

it.each([
  [31_000, ["n1", "n3"]],
  [31_001, ["n3"]],
])("gossip at %i ms goes to %j: not to those that have left, or died over 30 s ago", (nowMs, names) => {
  const member = new LoneMember(3, { retransmitMultiplier: 100 }).hear(1_000, dead(1), left(2));
  member.did();
  for (let round = 0; round < 5; round++) member.packets.gossip(nowMs);
  expect(new Set(member.did())).toEqual(new Set(names.map((name) => `dead+dead to ${name}`)));
  member.rumours();
  member.packets.gossip(40_000);
  expect([member.did(), member.roster.recentlyDead]).toEqual([[], []]);
});

it("a packet has the size that its effect states, and never exceeds the limit (M7)", () => {
  for (let packetBytes = 24; packetBytes < 80; packetBytes++) {
    const member = new LoneMember(5, { packetBytes }).hear(0, suspect(0, 0), suspect(1), suspect(2), suspect(3));
    for (const name of ["n1", "n2", "n3"]) member.loads.receive({ name, incarnation: 1, version: 1, level: 0 });
    member.packets.gossip(0);
    for (let sequence = 0; sequence < 14; sequence++) member.packets.send(elsewhere.address, { kind: "ack", sequence });
    const sent = member.roster.effects.filter((effect) => effect.kind === "send");
    expect(sent.map(({ bytes }) => bytes)).toEqual(sent.map(({ messages }) => encodePacket(messages).length));
    expect(Math.max(...sent.map(({ bytes }) => bytes))).toBeLessThanOrEqual(packetBytes);
  }
});

describe("a load", () => {
  it.each([
    [2, 3, 5],
    [3, 1, 5],
    [2, 2, 1],
    [1, 9, 1],
  ])("of incarnation 2 and version 2, followed by %i and %i, has level %i", (incarnation, version, level) => {
    const member = new LoneMember(1);
    member.loads.receive({ name: "n1", incarnation: 2, version: 2, level: 1 });
    member.loads.receive({ name: "n1", incarnation, version, level: 5 });
    expect(member.loads.message(100)).toMatchObject({ reports: [{ level }] });
    expect(member.did()).toHaveLength(level === 1 ? 1 : 2);
  });

  it("is an event when it becomes known, but not if it is unchanged, or its member is dead or this one", () => {
    const member = new LoneMember(2).hear(0, dead(2));
    member.loads.receive({ name: "n1", incarnation: 0, version: 1, level: 0 });
    for (const [name, level] of [
      ["n0", 3],
      ["n1", 0],
      ["n2", 3],
      ["stranger", 3],
    ] as const)
      member.loads.receive({ name, incarnation: 1, version: 1, level });
    expect(member.did()).toEqual(["n2 dead", "n1 load"]);
  });

  it.each([
    [2.75, 2],
    [2.8, 3],
    [4.2, 3],
    [4.25, 4],
    [-1, 0],
    [9, 7],
  ])("that goes from level 3 to %f is published as %i", (scaled, level) => {
    const { loads, roster } = new LoneMember(0);
    loads.set(3.5 / 8, 0);
    loads.set(scaled / 8, 30_000);
    expect(roster.table.loadReport(0)).toEqual({ name: "n0", incarnation: 1, version: level === 3 ? 1 : 2, level });
  });

  it("travels with pings and acks, also when it is no longer new", () => {
    const member = new LoneMember(0, { retransmitMultiplier: 1 });
    const send = (kind: "ping" | "ack" | "nack") =>
      member.packets.send(profileOf(1).address, { kind, sequence: 1, target: "n1" });
    send("ack");
    member.loads.set(0.5, 0);
    for (const kind of ["ping", "ack", "nack"] as const) send(kind);
    expect(member.did()).toEqual(["ack to n1", "ping+loads to n1", "ack+loads to n1", "nack to n1"]);
  });
});

it("deadlines come in their order, and none comes early", () => {
  const deadlines = new Deadlines();
  for (let id = 0; id < 31; id++) deadlines.add((id * 12 + 5) % 31, id);
  for (let nowMs = 0; nowMs < 31; nowMs++)
    expect([deadlines.take(nowMs)?.atMs, deadlines.take(nowMs)]).toEqual([nowMs, undefined]);
  deadlines.add(1, 1);
  deadlines.clear();
  expect(deadlines.nextMs).toBe(Infinity);
});
