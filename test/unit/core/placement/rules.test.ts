/** Each rule of placement alone: one case in which it moves a shard, and one for each fact that prevents the move. */
import { describe, expect, it } from "vitest";
import { meanLevelOfOthers } from "../../../../src/core/placement/choice.ts";
import type { Draft } from "../../../../src/core/placement/draft.ts";
import { foldLoads, type MemberLoad, noLoads } from "../../../../src/core/placement/load-history.ts";
import { shardToMove } from "../../../../src/core/placement/movable.ts";
import { moveText } from "../../../../src/core/placement/move.ts";
import { nextAssignment, type Placement } from "../../../../src/core/placement/next-assignment.ts";
import { relieveOfCopies, relieveOfPrimaries } from "../../../../src/core/placement/overload.ts";
import { evenPrimaries } from "../../../../src/core/placement/primaries.ts";
import { rebalance } from "../../../../src/core/placement/rebalance.ts";
import { repair } from "../../../../src/core/placement/repair.ts";
import { shedCopies, shedPrimaries } from "../../../../src/core/placement/shedding.ts";
import { candidate } from "../../../support/placement.ts";
import { draftOf, type Given, nowMs, overloaded, shedding, textOf } from "./drafts.ts";

/** Without `after`, nothing moves. */
type Row = [what: string, before: string, given: Given, after?: string];

function check(rule: (draft: Draft) => void, rows: readonly Row[]): void {
  for (const [what, before, given, after = before] of rows)
    it(what, () => {
      const draft = draftOf(before, given);
      rule(draft);
      expect(textOf(draft.holders())).toBe(after);
      expect(draft.moves.length > 0).toBe(after !== before);
      for (const name of draft.members.keys()) {
        const held = after.split(" ").filter((holders) => holders.includes(name));
        expect(draft.copies(name)).toBe(held.length);
        expect(draft.primaries(name)).toBe(held.filter(([primary]) => primary === name).length);
      }
    });
}

const lagging = { caughtUp: [] };
const suspect = { state: "suspect" } as const;
const closed = { hosting: "closed" } as const;
const draining = { hosting: "draining" } as const;
const east = { zone: "east" };
const noHandoffs = { policy: { handoffsMax: 0 } };
const oneHandoff = { policy: { handoffsMax: 1 } };
const times = (count: number, holders: string): string => Array(count).fill(holders).join(" ");

describe("a member that its application overloads", () => {
  const a = shedding;
  check(shedPrimaries, [
    ["swaps all its primaries, and no others", "ab ac bc", { a }, "ba ca bc"],
    ["keeps a pinned primary", "ab", { a, pin: "a" }],
    ["keeps a primary whose standby lags", "ab", { a, b: lagging }],
    ["keeps a primary whose standby is overloaded", "ab", { a, b: { ...overloaded, level: 3 } }],
    ["keeps a primary whose standby is nearly as busy", "ab", { a, b: { level: 4.6 } }],
    ["swaps with a standby that is 1.5 levels less busy", "ab", { a, b: { level: 4.5 } }, "ba"],
  ]);
  check(shedCopies, [
    ["hands over its standbys, and no others", "ba bd", { a, members: "abcd", d: closed }, "bc bd"],
    ["first finds a standby that can take its primary", "ba ab", { a, b: closed, ...oneHandoff }, "ba ac"],
    ["keeps a standby whose primary lags", "ba", { a, b: lagging }],
    ["keeps a standby whose primary is suspect", "ba", { a, b: suspect }],
    ["does not replace a suspect standby", "ab", { a, b: suspect }],
    ["does not replace a standby that is being copied", "ab", { a, b: lagging }],
    ["keeps a copy that is pinned to it", "ba", { a, pin: "a" }],
    ["does not bring both copies into one zone", "ba", { a, b: east, c: east }],
    ["moves a copy within the zone that has both", "ba", { a: { ...a, ...east }, b: east, c: east }, "bc"],
  ]);
});

describe("a member that its shards overload", () => {
  const a = overloaded;
  const [before, after] = ["ab ab ca", "ba ab ca"];
  const relieved = (count: number, agoMs: number, member = "a"): Given => ({
    a,
    reliefs: Array(count).fill({ member, atMs: nowMs - agoMs, primaries: [] }),
  });
  check(relieveOfPrimaries, [
    [
      "hands over all primaries but one after ten seconds",
      before,
      { a: { ...a, overloadedSinceMs: nowMs - 10_000 } },
      after,
    ],
    ["keeps its primaries before that", before, { a: { ...a, overloadedSinceMs: nowMs - 9_999 } }],
    ["is not one that its application overloads", before, { a: shedding }],
    [
      "keeps the primary that came last",
      before,
      {
        a,
        movedAtMs: new Map([
          [0, 2],
          [1, 1],
        ]),
      },
      "ab ba ca",
    ],
    [
      "keeps a primary that has overloaded another member",
      before,
      { a, reliefs: [{ member: "c", atMs: 0, primaries: [0] }] },
      "ab ba ca",
    ],
    ["keeps a pinned primary", before, { a, pin: "a" }, "ab ba ca"],
    ["leaves the primaries of others", "cb ab ab", { a }, "cb ba ab"],
    ["does not swap with a closed standby", before, { a, b: closed }],
    ["does not swap with a standby that lags", before, { a, b: lagging }],
    ["does not swap with a busy standby", before, { a, b: { level: 4.1 } }],
    ["swaps with a standby that is half a level above the mean", before, { a, b: { level: 4 } }, after],
    ["does not swap with a standby that has its most primaries", "ab ab bc bc", { a }],
    [
      "does not swap with a standby that was overloaded lately",
      before,
      { a, b: { lastOverloadedMs: nowMs - 599_999 } },
    ],
    ["swaps with it after ten minutes", before, { a, b: { lastOverloadedMs: nowMs - 600_000 } }, after],
    ["is relieved again after a minute", before, relieved(1, 60_000), after],
    ["waits twice as long after two reliefs", before, relieved(2, 119_999)],
    ["waits at most 64 minutes", before, relieved(20, 64 * 60_000), after],
    ["does not wait after the relief of another member", before, relieved(1, 0, "b"), after],
  ]);

  it.each<[string, number, Given, number]>([
    ["half of the copies that would equalize the loads", 8, {}, 3],
    ["fewer copies if the others are busier", 8, { b: { level: 4 }, c: { level: 2 } }, 2],
    ["no more copies than may be made at once", 8, oneHandoff, 1],
    ["one copy to a member that is 1.5 levels less busy", 12, { b: { level: 4.5 }, c: { level: 4.5 } }, 1],
    ["nothing to a member that is busier than that", 12, { b: { level: 4.6 }, c: { level: 4.6 } }, 0],
    ["nothing if the recipient would be the busier one", 2, {}, 0],
    ["a copy that makes both equally busy", 3, { b: { level: 2 }, c: { level: 2 } }, 1],
    ["nothing to a member that was overloaded lately", 8, { c: { lastOverloadedMs: nowMs } }, 0],
    ["nothing into the primary's zone", 8, { b: east, c: east }, 0],
  ])("hands over %s", (_what, shards, given, copies) => {
    const draft = draftOf(times(shards, "ba"), { a, ...given });
    relieveOfCopies(draft);
    expect(draft.copies("c")).toBe(copies);
  });

  it("hands a copy to the least busy member", () => {
    const draft = draftOf(times(8, "ba"), { a, members: "abcd", c: { level: 2 }, ...oneHandoff });
    relieveOfCopies(draft);
    expect(draft.moves).toMatchObject([{ to: "d" }]);
  });

  check(relieveOfCopies, [["keeps half of its share", `${times(4, "ba")} ${times(8, "b")}`, { a }]]);
});

describe("balancing of primaries", () => {
  const all = "ab ab ab";
  check(evenPrimaries, [
    ["swaps until no member has too many", all, {}, "ba ab ab"],
    ["skips a pinned shard", all, { pin: "a" }, "ab ba ab"],
    ["skips a standby that lags", all, { b: lagging }],
    ["skips a closed standby", all, { b: closed }],
    ["skips a busy standby", all, { b: { level: 2 } }],
    ["leaves the primaries of an overloaded member", all, { a: overloaded }],
    ["makes a limited number of swaps", times(6, "ab"), { policy: { swapsMax: 1 } }, `ba ${times(5, "ab")}`],
    ["gives a member no more than its share", times(6, "ab"), {}, `ba ba ${times(4, "ab")}`],
    ["gives a primary to a member with too few", "ab ab ab ca ca ca", {}, "ba ab ab ca ca ca"],
    ["takes none from a member that has only its share", "ab ab ca ca ca ca", {}],
  ]);
});

describe("a repair", () => {
  check(repair, [
    ["promotes the standby before another complete copy", "xb", { a: { caughtUp: [0] }, ...noHandoffs }, "b"],
    [
      "does not promote the copy of a suspect",
      "xb",
      { a: { caughtUp: [0], ...suspect }, b: lagging, ...noHandoffs },
      "b",
    ],
    ["replaces both lost copies by a member that accepts shards", "xy", { a: closed, b: suspect }, "c"],
    ["or else by one that is alive", "xy", { a: suspect, b: closed, c: suspect }, "b"],
    ["or else by a suspect", "xy", { members: "a", a: suspect }, "a"],
    ["adds the pinned member as the missing standby", "a", { pin: "b", b: overloaded }, "ab"],
    ["adds another standby to a pinned primary", "a", { pin: "a", b: overloaded }, "ac"],
    ["prefers another zone to a low load", "a", { a: east, b: east, c: overloaded }, "ac"],
    ["adds no standby while too many copies are made", "a", noHandoffs],
    ["empties a draining primary, also a pinned one", "ab", { a: draining, pin: "a" }, "bc"],
    ["keeps a draining primary while its standby lags", "ab", { a: draining, b: lagging }],
    ["replaces the standby first if both drain", "ab", { a: draining, b: draining }, "ac"],
    ["keeps a draining standby while too many copies are made", "ab", { b: draining, ...noHandoffs }],
    ["drops a draining standby that nobody can replace", "ab", { b: draining, c: closed }, "a"],
    ["keeps it if a suspect may replace it", "ab", { b: draining, c: suspect }],
    ["keeps it if the primary lags", "ab", { a: lagging, b: draining, c: closed }],
    ["keeps it if the primary is suspect", "ab", { a: suspect, b: draining, c: closed }],
    ["keeps it if the primary drains too", "ab", { a: draining, b: draining, c: closed }],
    ["empties a reserve that two members make needless", "ab", { a: { hosting: "reserve" } }, "bc"],
    ["keeps a shard that is pinned to a reserve", "ab", { a: { hosting: "reserve" }, pin: "a" }],
    ["keeps a reserve beside only one ready member", "ab", { a: { hosting: "reserve" }, c: closed }],
    [
      "keeps a reserve after a member has shed",
      "ab",
      { a: { hosting: "reserve" }, c: { lastSheddingMs: nowMs - 599_999 } },
    ],
    ["empties it ten minutes later", "ab", { a: { hosting: "reserve" }, c: { lastSheddingMs: nowMs - 600_000 } }, "bc"],
    ["promotes a pinned standby", "ab", { pin: "b" }, "ba"],
    ["waits until a pinned standby has caught up", "ab", { pin: "b", b: lagging }],
    ["copies a shard to the pinned member", "ab", { pin: "c" }, "ac"],
    ["ignores a pin to a suspect", "ab", { pin: "c", c: suspect }],
    ["ignores a pin to a draining member", "ab", { pin: "c", c: draining }],
    ["delays a pin while the standby lags", "ab", { pin: "c", b: lagging }],
    ["delays a pin while too many copies are made", "ab", { pin: "c", ...noHandoffs }],
  ]);

  it.each<[string, Given, string[]]>([
    ["xb", { c: closed }, ["primary x → b: x is gone", "standby none → a: the shard had only one copy"]],
    ["ax", noHandoffs, ["standby x → none: x is gone"]],
    ["ab", { b: draining }, ["standby b → c: b is draining"]],
    ["ab", { b: { hosting: "reserve" } }, ["standby b → c: b is only a reserve"]],
    ["ab", { a: { endpoint: "new:1" } }, ["primary a → a: the endpoint of a has changed"]],
    ["ab", { b: { endpoint: "new:1" } }, ["standby b → b: the endpoint of b has changed"]],
  ])("of %s with %j gives its reasons", (holders, given, texts) => {
    const draft = draftOf(holders, given);
    repair(draft);
    expect(draft.moves.map(moveText)).toEqual(texts.map((text) => `shard 0: ${text}`));
  });
});

describe("the copies of a shard are on different hosts (P1)", () => {
  const one = { host: "one" };
  const reserve = { hosting: "reserve" } as const;
  check(repair, [
    ["a standby leaves its primary's host", "ab", { a: one, b: one }, "ac"],
    [
      "also for an overloaded member in the same zone",
      "ab",
      { a: { ...one, ...east }, b: one, c: { ...overloaded, ...east } },
      "ac",
    ],
    ["it stays if no other host accepts it", "ab", { a: one, b: one, c: closed }],
    ["it waits while too many copies are made", "ab", { a: one, b: one, ...noHandoffs }],
    ["a missing standby goes to another host", "a", { a: one, b: one, c: overloaded }, "ac"],
    ["or else to the same one", "a", { a: one, b: one, c: closed }, "ab"],
    ["a reserve is needed while all ready members share a host", "ab", { a: one, b: one, c: reserve }, "ac"],
    ["but not on that host", "ba", { a: { ...one, ...reserve }, b: one, c: reserve }, "bc"],
    ["unless there is no other", "ba", { members: "ab", a: { ...one, ...reserve }, b: one }],
  ]);
  check(shedCopies, [["no load brings them onto one host", "ba", { a: shedding, b: one, c: one }]]);
  check(rebalance, [["nor does a zone", "ab", { a: { ...one, ...east }, b: east, c: one }]]);

  it("nor does a share", () => {
    const draft = draftOf(times(6, "ba"), { b: one, c: one });
    expect(shardToMove(draft, "a", "c", { keepsZones: false, restMs: 0 })).toBeUndefined();
    expect([...draft.shares.copies].map(([name, { fair }]) => `${name} ${fair}`).sort()).toEqual(["a 6", "b 3", "c 3"]);
  });
});

describe("a member that has failed (P18, P19)", () => {
  const stalled = { fault: { kind: "copy-stalled" }, ...lagging } as const;
  const unreachable = { fault: { kind: "member-unreachable", obstacle: "no path" } } as const;
  const leaving = { ...draining, caughtUp: [0] };
  check(repair, [
    ["loses a copy that has not caught up, which takes no slot", "ab", { b: stalled, ...oneHandoff }, "ac"],
    ["keeps one that has", "ab", { b: { ...stalled, caughtUp: [0] } }],
    ["loses that one too if others can't reach it", "ab", { a: unreachable }, "bc"],
    ["keeps a primary whose standby lags", "ab", { a: unreachable, b: lagging }],
    ["keeps a copy that no other member accepts", "ab", { b: stalled, c: closed }],
    ["unless a drain waits for it", "ab", { b: stalled, c: leaving }, "a"],
    ["is replaced by a reserve", "ab", { b: stalled, c: { hosting: "reserve" } }, "ac"],
    ["does not take over from a draining primary", "ab", { a: draining, b: unreachable, c: closed }],
    ["gets no copy", "a", { b: stalled, c: { obstacle: "no path" } }],
    ["gets one copy at a time while it is on trial", "a a", { b: { isOnTrial: true }, c: closed }, "ab a"],
    ["gets it only if no other member accepts it", "a", { b: { isOnTrial: true }, c: overloaded }, "ac"],
  ]);
});

describe("a member whose load is unknown (P6)", () => {
  const loads = (a: MemberLoad): Given => ({ loads: { atMs: nowMs, members: new Map([["a", a]]) } });
  check(shedPrimaries, [["does not count as less busy", "ab", loads(shedding)]]);
  check(relieveOfPrimaries, [["relieves nobody of primaries", "ab ab ca", loads(overloaded)]]);
  check(relieveOfCopies, [["nor of copies", times(8, "ba"), loads(overloaded)]]);

  it("does not lower the mean, and makes nobody overloaded", () => {
    expect(meanLevelOfOthers(draftOf("ab", loads({ level: 4 })), "b")).toBe(4);
    const { members } = foldLoads(noLoads, [candidate("a", { load: 0.6 }), candidate("b", { load: undefined })], 1);
    expect([...members]).toEqual([["a", { level: 4.5 }]]);
  });
});

describe("rebalancing", () => {
  const zone = { a: east, b: east };
  check(rebalance, [
    ["moves a standby out of its primary's zone", "ab", zone, "ac"],
    ["leaves copies in two zones", "ab", { a: east }],
    ["does not move it within the zone", "ab", { ...zone, c: east }],
    ["does not move it to an overloaded member", "ab", { ...zone, c: overloaded }],
    ["does not move it while it lags", "ab", { ...zone, b: { ...east, ...lagging } }],
    ["does not move it while too many copies are made", "ab", { ...zone, ...noHandoffs }],
  ]);

  const [excess, lack] = [times(3, "ab ba"), times(2, "ab ba")];
  it.each<[string, string, Given, string[]]>([
    ["takes the copies beyond a member's bound", excess, {}, ["over-bound", "over-bound"]],
    ["takes no more than may be made at once", excess, oneHandoff, ["over-bound"]],
    [
      "takes them even into the other copy's zone",
      times(6, "ba"),
      { b: { ...east, cpus: 8 }, c: east },
      ["over-bound", "over-bound"],
    ],
    ["gives none to a member that was overloaded lately", excess, { c: { lastOverloadedMs: nowMs } }, []],
    ["gives none to one that has stayed busier since", excess, { c: { lastOverloadedMs: 0, level: 1.2 } }, []],
    ["fills a member to its minimum", lack, { c: { level: 1.2 } }, ["filling", "filling"]],
    ["fills one whose overload is over", lack, { c: { lastOverloadedMs: 0, level: 1.1 }, ...oneHandoff }, ["filling"]],
    ["does not fill a busy member", lack, { c: { level: 2 } }, []],
  ])("%s", (_what, holders, given, reasons) => {
    const draft = draftOf(holders, given);
    rebalance(draft);
    expect(draft.moves.filter(({ to }) => to === "c").map(({ reason }) => reason.kind)).toEqual(reasons);
  });

  it.each<[string, Given, Placement["kind"]]>([
    ["begins ten seconds after an epoch", { epochAtMs: nowMs - 10_000 }, "changed"],
    ["waits before that", { epochAtMs: nowMs - 9_999 }, "unchanged"],
    ["waits for a suspect with copies", { b: { ...east, ...suspect } }, "unchanged"],
    ["does not wait for one without", { members: "abcd", d: suspect }, "changed"],
  ])("%s", (_what, given, kind) => {
    expect(nextAssignment(draftOf("ab", { ...zone, ...given }).situation).kind).toBe(kind);
  });
});

it.each<[string, string, Given, string]>([
  ["swaps for a shedding member before it copies", "ab ba", { a: shedding }, "ba ba"],
  ["then copies for it", "ba", { a: shedding }, "bc"],
  ["does not rebalance beside a repair", "ab ab", { a: east, b: east, pin: "b" }, "ba ab"],
])("an epoch %s", (_what, holders, given, after) => {
  const placement = nextAssignment(draftOf(holders, given).situation);
  expect(placement.kind === "changed" && textOf(placement.next.holders)).toBe(after);
});

const lostBy = (name: string, agoMs: number): Given => ({
  formerHolders: new Map([[0, { name, untilMs: nowMs - agoMs }]]),
});

it.each<[string, string, Given, number | undefined]>([
  ["one that has rested", "ba", { movedAtMs: new Map([[0, nowMs - 100]]) }, 0],
  ["none that has just moved", "ba", { movedAtMs: new Map([[0, nowMs - 99]]) }, undefined],
  ["none that c has just lost", "ba", lostBy("c", 199), undefined],
  ["one that c lost earlier", "ba", lostBy("c", 200), 0],
  ["one that another member has just lost", "ba", lostBy("d", 0), 0],
  ["none that is being copied", "ab", { b: lagging }, undefined],
  ["none if c is full", "ba bc", { c: { cpus: 1 } }, undefined],
  ["no primary if a is overloaded", "ab", { a: overloaded }, undefined],
  ["no pinned primary", "ab", { pin: "a" }, undefined],
  ["no primary whose standby drains", "ab", { b: draining }, undefined],
  ["a standby whose primary drains", "ba", { b: draining }, 0],
  ["one that was in a single zone before", "ba", { a: east, b: east, c: east }, 0],
  ["a primary if a has more than its share", "ba ab a", {}, 1],
  ["a standby if a has its share of primaries", "ab ba c", {}, 1],
  ["a standby if b has no room for a primary", "ab ba a b", {}, 1],
])("the copy that a hands to c is %s", (_what, holders, given, shard) => {
  expect(shardToMove(draftOf(holders, given), "a", "c", { keepsZones: true, restMs: 100, returnMs: 200 })).toBe(shard);
});

it.each<[Given["b"] & {}, number, boolean, number]>([
  [{}, 29_999, false, 3],
  [{}, 30_000, true, 4],
  [{ caughtUp: [0] }, 9_999, false, 3],
  [{ caughtUp: [0] }, 10_000, true, 4],
  [{ caughtUp: [0], reportedEpoch: 1n }, 0, true, 4],
  [lagging, 599_999, false, 3],
  [lagging, 600_000, false, 4],
])(
  "a standby that reports %o after %i ms has caught up: %s, and leaves room for %i copies",
  (b, heldMs, isSettled, left) => {
    const draft = draftOf("ab", { b, heldSinceMs: new Map([[0, new Map([["b", nowMs - heldMs]])]]) });
    expect([draft.isSettled(0), draft.handoffsLeft]).toEqual([isSettled, left]);
  },
);

it("a draft moves no shard twice, and none that lacks a copy", () => {
  const draft = draftOf("ab a xb ax ab", { c: { caughtUp: [4], reportedEpoch: 1n } });
  draft.swap(0, { kind: "pinned" });
  draft.setStandby(4, "c", { kind: "pinned" });
  expect([0, 1, 2, 3, 4].filter((shard) => draft.isSettled(shard))).toEqual([]);
  expect(draft.isCaughtUp("c", 4)).toBe(false);
  expect(() => draft.swap(1, { kind: "pinned" })).toThrow("does not have two copies");
  expect(() => draft.setStandby(1, "a", { kind: "pinned" })).toThrow("both copies on a");
});

it("members that drain or shed have no share, unless all do", () => {
  expect([...draftOf("ab", { a: draining, b: shedding }).shares.copies.keys()]).toEqual(["c"]);
  expect(draftOf("ab", { a: draining, b: draining, c: draining }).shares.copies.size).toBe(3);
});

it("the mean load leaves out members that are suspect or drain", () => {
  const given = { members: "abcd", b: { ...suspect, level: 7 }, c: { ...draining, level: 7 } };
  expect(meanLevelOfOthers(draftOf("ab", given), "a")).toBe(1);
});
