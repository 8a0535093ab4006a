import { describe, expect, test } from "vitest";
import type { TrackerMember } from "../../../../src/core/placement/assignment.ts";
import { assignShards } from "../../../../src/core/placement/next-assignment.ts";
import { moveShard, trackersOf, unpinShard } from "../../../../src/core/placement/operator-move.ts";

const [t1, t2, t3] = ["t1", "t2", "t3"].map((name) => ({ name, endpoint: `${name}:1` })) as [
  TrackerMember,
  TrackerMember,
  TrackerMember,
];
const of = (...holders: [TrackerMember, TrackerMember?][]) => ({
  epoch: 4n,
  holders: holders.map(([primary, standby]) => (standby === undefined ? { primary } : { primary, standby })),
});

describe("an operator's move of a shard", () => {
  test("makes the member the pinned primary in the next epoch, and changes no other shard", () => {
    const current = of([t1, t2], [t1, t2]);
    expect(moveShard(current, 1, t3)).toEqual({
      ok: true,
      next: { epoch: 5n, holders: [current.holders[0], { primary: t3, standby: t2, pinned: true }] },
    });
  });

  test("swaps the roles of primary and standby if the member is the standby", () => {
    expect(moveShard(of([t1, t2]), 0, t2)).toMatchObject({ next: { holders: [{ primary: t2, standby: t1 }] } });
  });

  test("does not add a copy to a shard that has only one", () => {
    expect(moveShard(of([t1]), 0, t2)).toMatchObject({ next: { holders: [{ primary: t2, pinned: true }] } });
  });

  test("is refused with a reason if there is nothing to move", () => {
    expect(moveShard(of([t1]), 0, t1)).toEqual({ ok: false, reason: "t1 is already the primary of shard 0" });
    expect(moveShard(of([t1]), 1, t2)).toMatchObject({ ok: false, reason: expect.stringContaining("no shard 1") });
    expect(unpinShard(of([t1]), 0)).toEqual({ ok: false, reason: "shard 0 is not pinned" });
  });

  test("can be unpinned: the shard stays where it is, and may be moved again", () => {
    const moved = moveShard(of([t1]), 0, t2);
    if (!moved.ok) throw new Error(moved.reason);
    expect(unpinShard(moved.next, 0)).toEqual({ ok: true, next: { epoch: 6n, holders: [{ primary: t2 }] } });
  });

  test("may select every tracker that the epoch contains", () => {
    expect([...trackersOf(assignShards(1n, 8, [t1, t2, t3])).keys()].sort()).toEqual(["t1", "t2", "t3"]);
  });
});
