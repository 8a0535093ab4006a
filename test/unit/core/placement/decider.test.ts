import { describe, expect, test } from "vitest";
import type { Assignment } from "../../../../src/core/placement/assignment.ts";
import type { Candidate } from "../../../../src/core/placement/candidate.ts";
import { Decider } from "../../../../src/core/placement/decider.ts";
import { defaultPolicy } from "../../../../src/core/placement/policy.ts";
import { candidate, candidates, countOf } from "../../../support/placement.ts";

const minuteMs = 60_000;

/** Lets the decider decide, and applies the resulting epoch. */
function step(decider: Decider, members: readonly Candidate[], nowMs: number): Assignment | undefined {
  decider.members(members, nowMs);
  const placement = decider.decide(nowMs);
  if (placement.kind === "unchanged") return undefined;
  decider.epoch(placement.next, nowMs);
  return placement.next;
}

function begun(members: readonly Candidate[]): Decider {
  const decider = new Decider({ shards: 8 });
  decider.members(members, 0);
  expect(step(decider, members, 10_000)?.epoch).toBe(1n);
  return decider;
}

describe("Decider", () => {
  test("creates the first epoch when no member has joined or gone for three seconds", () => {
    const decider = new Decider({ shards: 8 });
    expect(step(decider, candidates(1), 1_000)).toBeUndefined();
    expect(step(decider, candidates(3), 3_900)).toBeUndefined();
    expect(step(decider, candidates(3), 6_800)).toBeUndefined();
    const first = step(decider, candidates(3), 6_900);
    expect(countOf(first, "m3")).toBeGreaterThan(0);
  });

  test("creates the first epoch as soon as all configured trackers have joined", () => {
    const decider = new Decider({ shards: 8, firstTrackers: candidates(3).map(({ endpoint }) => endpoint) });
    expect(step(decider, candidates(2), 1_000)).toBeUndefined();
    expect(countOf(step(decider, candidates(3), 1_100), "m3")).toBeGreaterThan(0);
  });

  test("moves the shards of a member that has disappeared at once (P11)", () => {
    const decider = begun(candidates(3));
    const next = step(decider, candidates(2), 11_000);
    expect(countOf(next, "m3")).toBe(0);
  });

  test("moves the shards of a member that has left only after half a minute, and not at all if it returns before (P14)", () => {
    const members = candidates(3);
    const left = members.map((member) => (member.name === "m3" ? { ...member, state: "left" as const } : member));
    const decider = begun(members);
    for (let nowMs = 20_000; nowMs < 10 * minuteMs; nowMs += 10_000) step(decider, members, nowMs);
    const atMs = 10 * minuteMs;
    for (const afterMs of [0, 29_000]) expect(step(decider, left, atMs + afterMs)).toBeUndefined();
    expect(step(decider, members, atMs + 29_500)).toBeUndefined();
    for (const afterMs of [40_000, 69_000]) expect(step(decider, left, atMs + afterMs)).toBeUndefined();
    const next = step(decider, left, atMs + 70_000);
    expect(countOf(next, "m3")).toBe(0);
  });

  test("does not promote members that have left, and does not wait for those that were draining (P14)", () => {
    const members = candidates(3);
    const leaves = (name: string, rest: Partial<Candidate> = {}): Candidate[] =>
      members.map((member) => (member.name === name ? { ...member, state: "left", ...rest } : member));
    const decider = begun(members);
    const first = decider.current as Assignment;
    const isAt = (name: string) =>
      first.holders.findIndex(({ primary, standby }) => primary.name === name && standby?.name === "m3");
    const shard = isAt("m1");
    expect(shard).not.toBe(-1);
    const draining = leaves("m3").map((member) =>
      member.name === "m1" ? { ...member, hosting: "draining" as const } : member,
    );
    const next = step(decider, draining, 60_000);
    expect(next?.holders[shard]?.primary.name ?? "m1").toBe("m1");
    expect(countOf(step(begun(members), leaves("m3", { hosting: "draining" }), 60_000), "m3")).toBe(0);
  });

  test("does not consider members gone that it has never seen, for a minute after its start (P11)", () => {
    const first = begun(candidates(3)).current;
    if (first === undefined) throw new Error("there is no epoch");
    const restarted = new Decider({ shards: 8 });
    restarted.epoch(first, 0);
    for (let nowMs = 0; nowMs < minuteMs; nowMs += 5_000)
      expect(step(restarted, [candidate("m1")], nowMs)).toBeUndefined();
    expect(countOf(step(restarted, [candidate("m1")], minuteMs), "m1")).toBe(8);
  });

  test("waits longer each time that the epoch of another process contradicts its view of the members (P12)", () => {
    const [left, right] = [candidates(2), [candidate("m3"), candidate("m4")]];
    const deciders = [begun(candidates(4)), new Decider({ shards: 8 })] as const;
    deciders[1].members(candidates(4), 0);
    deciders[1].epoch(deciders[0].current as Assignment, 10_000);
    let epochs = 0;
    for (let nowMs = 11_000; nowMs < 60 * minuteMs; nowMs += 1_000) {
      for (const [index, decider] of deciders.entries()) {
        const next = step(decider, index === 0 ? left : right, nowMs);
        if (next === undefined) continue;
        epochs++;
        deciders[1 - index]?.epoch(next, nowMs);
      }
    }
    expect(epochs).toBeGreaterThan(2);
    expect(epochs).toBeLessThan(60);
  });

  test("ignores an epoch that is older than the current one", () => {
    const decider = begun(candidates(3));
    const first = decider.current as Assignment;
    const second = step(decider, candidates(2), 20_000);
    decider.epoch(first, 21_000);
    expect(decider.current).toBe(second);
  });

  test("keeps the primaries that operators have pinned in the epoch", () => {
    const decider = begun(candidates(3));
    const first = decider.current as Assignment;
    const [holders, ...rest] = first.holders;
    if (holders === undefined) throw new Error("there are no shards");
    decider.epoch({ epoch: 2n, holders: [{ ...holders, pinned: true }, ...rest] }, 20_000);
    const gone = holders.standby?.name;
    const others = candidates(3).filter(({ name }) => name !== gone);
    const next = step(decider, others, 21_000);
    expect(next?.holders[0]).toMatchObject({ primary: holders.primary, pinned: true });
  });

  test("relieves a member less and less often if its load stays high (P7)", () => {
    const members = candidates(4).map((member) => (member.name === "m2" ? { ...member, load: 0.9 } : member));
    const decider = new Decider({ shards: 64, policy: { ...defaultPolicy, handoffsMax: 1 } });
    const overloadEpochsAtMs: number[] = [];
    decider.members(candidates(4), 0);
    for (let nowMs = 5_000; nowMs < 40 * minuteMs; nowMs += 5_000) {
      decider.members(nowMs < 3 * minuteMs ? candidates(4) : members, nowMs);
      const placement = decider.decide(nowMs);
      if (placement.kind === "unchanged") continue;
      decider.epoch(placement.next, nowMs);
      if (placement.moves.some(({ reason }) => reason.kind === "over-loaded")) overloadEpochsAtMs.push(nowMs);
    }
    const gapsMs = overloadEpochsAtMs.slice(1).map((atMs, index) => atMs - (overloadEpochsAtMs[index] ?? 0));
    expect(gapsMs.slice(0, 5)).toEqual([1, 2, 4, 8, 16].map((minutes) => minutes * minuteMs));
  });
});
