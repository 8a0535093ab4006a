/** What placement remembers between epochs: loads, moves, and epochs that contradict this process. */
import { describe, expect, it } from "vitest";
import type { Candidate } from "../../../../src/core/placement/candidate.ts";
import { Decider } from "../../../../src/core/placement/decider.ts";
import { withLastMoves } from "../../../../src/core/placement/last-moves.ts";
import { foldLoads, isShedding, type LoadHistory, noLoads } from "../../../../src/core/placement/load-history.ts";
import type { CopyMove } from "../../../../src/core/placement/move.ts";
import { sharesOf } from "../../../../src/core/placement/share.ts";
import { candidate } from "../../../support/placement.ts";
import { assignmentOf, nowMs, textOf } from "./drafts.ts";

const membersAt = (levels: readonly number[], more: Partial<Candidate> = {}): Candidate[] =>
  levels.map((level, index) => candidate("abcd".charAt(index), { load: level / 8, ...(index === 0 && more) }));
const isOver = ({ members }: LoadHistory): boolean => members.get("a")?.overloadedSinceMs !== undefined;

it.each([
  [[7], false],
  [[2, 0, 1], true],
  [[1, 0], false],
  [[4, 1, 2, 2], true],
  [[4, 2], false],
  [[7, 7, 3], true],
  [[7, 7, 4], false],
  [[6, 7, 2], false],
])("the first of the levels %j is an overload: %s", (levels, expected) => {
  expect(isOver(foldLoads(noLoads, membersAt(levels), 1))).toBe(expected);
});

it("a load follows its reports with a time constant of five seconds", () => {
  const { members } = foldLoads(foldLoads(noLoads, membersAt([4]), 1_000), membersAt([0]), 6_000);
  expect(members.get("a")).toStrictEqual({ level: expect.closeTo(0.5 + 4 / Math.E) });
});

it("a reserve does not lower the mean, and a member that was never alive has no load", () => {
  const idle = ["x", "y", "z"].map((name) => candidate(name, { load: 0, hosting: "reserve" }));
  const loads = foldLoads(noLoads, [...membersAt([4, 4]), ...idle, candidate("s", { state: "suspect" })], 1);
  expect([isOver(loads), loads.members.has("s")]).toEqual([false, false]);
});

it("an overload of ten seconds lasts until the gap is small, also during a suspicion", () => {
  const first = foldLoads(noLoads, membersAt([7, 0, 0]), 1_000);
  const at = (atMs: number, more = {}) => foldLoads(first, membersAt([7, 0, 0], more), atMs);
  const application = { isApplicationLoad: true };
  expect([at(10_999, application), at(11_000), at(11_000, application)].map((loads) => isShedding(loads, "a"))).toEqual(
    [false, false, true],
  );
  const later = (from: LoadHistory, levels: number[], more = {}) =>
    isOver(foldLoads(from, membersAt(levels, more), nowMs));
  expect([
    later(first, [5, 3, 4]),
    later(at(11_000), [5, 3, 4]),
    later(at(11_000), [5, 4, 4]),
    later(first, [7, 7, 7], { state: "suspect" }),
  ]).toEqual([false, true, false, true]);
});

it("a large member gets at most one copy of each shard, and the others share the rest", () => {
  const { copies } = sharesOf(
    [candidate("a", { cpus: 1 }), candidate("b", { cpus: 8 }), candidate("c", { cpus: Number.NaN })],
    8,
    0.25,
  );
  const small = { fair: 4, most: 5, least: 3 };
  expect(Object.fromEntries(copies)).toEqual({ a: small, b: { fair: 8, most: 8, least: 6 }, c: small });
});

it("an epoch keeps the last move of each member, oldest first", () => {
  const move = (to: string): CopyMove => ({ shard: 0, role: "standby", to, reason: { kind: "pinned" } });
  const { lastMoves = new Map() } = withLastMoves(
    withLastMoves(assignmentOf("ab"), [move("a"), move("b")], 1),
    [move("a")],
    2,
  );
  expect([...lastMoves]).toMatchObject([
    ["b", { atMs: 1 }],
    ["a", { atMs: 2 }],
  ]);
});

describe("a decider", () => {
  function begun(holders: string, members: readonly Candidate[]) {
    const decider = new Decider({ shards: holders.split(" ").length });
    const hear = (text: string, atMs: number): void =>
      decider.epoch(assignmentOf(text, (decider.current?.epoch ?? 0n) + 1n), atMs);
    const next = (atMs: number): string | undefined => {
      const placement = decider.decide(atMs);
      return placement.kind === "changed" ? textOf(placement.next.holders) : undefined;
    };
    decider.members(members, 0);
    hear(holders, 0);
    /** Expects that it decides nothing just before that time. */
    const firstAt = (atMs: number): string | undefined => {
      expect(next(atMs - 1)).toBeUndefined();
      return next(atMs);
    };
    return { decider, hear, next, firstAt };
  }

  it("waits twice as long after each epoch that revives a member, for at most ten minutes, and forgets that", () => {
    const { decider, hear, firstAt } = begun("ab", membersAt([1, 1, 1]));
    decider.members(membersAt([1, 1]), 0);
    let atMs = 0;
    for (const seconds of [10, 20, 40, 80, 160, 320, 600, 10]) {
      atMs += seconds === 10 ? 1_800_000 : 1_799_999;
      hear("ab", atMs);
      hear("ac", atMs);
      expect(firstAt(atMs + 1_000 * seconds)).toBe("ab");
    }
  });

  it.each([
    ["ca ab", "ab ab"],
    ["ac ax", "ab ax"],
    ["ac ba", "ab ba"],
  ])("is not contradicted by %s, which gives a lost member nothing new", (holders, repaired) => {
    const { decider, hear, next } = begun("ac a", membersAt([1, 1, 1]));
    decider.members(membersAt([1, 1]), 0);
    hear(holders, 1);
    expect(next(1)).toBe(repaired);
  });

  it("gives a holder that it has never seen a minute from its assignment", () => {
    const { hear, firstAt } = begun("ax", membersAt([1, 1]));
    hear("ab", 1_000);
    hear("ax", 2_000);
    hear("ax", 3_000);
    expect(firstAt(62_000)).toBe("ab");
  });

  it("counts the age of each copy, and ignores a second epoch with the same number", () => {
    const { decider, hear, firstAt } = begun("ab", membersAt([1, 1, 1], { hosting: "draining" }));
    decider.epoch(assignmentOf("bc"), 1);
    expect(firstAt(30_000)).toBe("bc");
    hear("ac", 40_000);
    expect(firstAt(70_000)).toBe("cb");
  });

  it("rebalances ten seconds after an epoch", () => {
    const { hear, firstAt } = begun("ab ab ab", membersAt([1, 1]));
    hear("ab ab ab", 50_000);
    expect(firstAt(60_000)).toBe("ba ab ab");
  });

  it.each(["ab", "ca"])("waits a minute after an overloaded member was relieved of %s", (last) => {
    const { hear, firstAt } = begun(`ab ab ${last}`, membersAt([7, 0, 0]));
    hear(`ab ab ${last === "ab" ? "ba" : "cb"}`, nowMs);
    hear(`ab ab ${last === "ab" ? "ba" : "cb"}`, nowMs + 59_000);
    expect(firstAt(nowMs + 60_000)).toMatch(/^ba ab/);
  });

  it.each(["a", "ac"])("delays the first epoch when the members ab become %s", (names) => {
    const decider = new Decider({ shards: 1 });
    decider.members(membersAt([1, 1]), 0);
    decider.members(
      [...names].map((name) => candidate(name)),
      2_000,
    );
    expect(decider.decide(4_999).kind).toBe("unchanged");
  });
});
