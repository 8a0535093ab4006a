import { describe, expect, test } from "vitest";
import { layoutsMax } from "../../../../src/core/flow/layout.ts";
import type { Assignment } from "../../../../src/core/placement/assignment.ts";
import { nextAssignment } from "../../../../src/core/placement/next-assignment.ts";
import { movingLayouts, setBuckets, settleBuckets } from "../../../../src/core/placement/operator-buckets.ts";
import { moveShard } from "../../../../src/core/placement/operator-move.ts";
import { ip, publicAddress } from "../../../support/flows.ts";
import { candidates, situation } from "../../../support/placement.ts";

const t1 = { name: "t1", endpoint: "t1:1" };
const t2 = { name: "t2", endpoint: "t2:1" };
const current: Assignment = { epoch: 4n, holders: Array.from({ length: 8 }, () => ({ primary: t1 })) };

function relaid(from: Assignment, buckets: number): Assignment {
  const found = setBuckets(from, publicAddress, buckets);
  if (!found.ok) throw new Error(found.reason);
  return found.next;
}

describe("an operator's change of the number of buckets", () => {
  test("creates the next epoch, which includes the previous number of buckets (K2)", () => {
    const next = relaid(current, 4);
    expect(next).toEqual({
      ...current,
      epoch: 5n,
      layouts: new Map([[publicAddress, { buckets: 4, generation: 1, before: 1 }]]),
    });
    expect(movingLayouts(next)).toHaveLength(1);
  });

  test("is refused while flows are moving, and possible again afterwards, also back to one bucket", () => {
    const moving = relaid(current, 4);
    expect(setBuckets(moving, publicAddress, 2)).toMatchObject({
      why: "nothing",
      reason: expect.stringContaining("still moving from 1 to 4"),
    });
    const settled = settleBuckets(moving, publicAddress, { buckets: 4, generation: 1, before: 1 });
    expect(settled?.layouts?.get(publicAddress)).toEqual({ buckets: 4, generation: 1 });
    expect(settled?.epoch).toBe(6n);
    const back = relaid(settled as Assignment, 1);
    expect(back.layouts?.get(publicAddress)).toEqual({ buckets: 1, generation: 2, before: 4 });
  });

  test.each([
    [0, "bounds", /1 to 8, found 0/],
    [9, "bounds", /1 to 8, found 9/],
    [1.5, "bounds", /whole number/],
    [1, "nothing", /already has one bucket/],
  ] as const)("is refused for %d buckets: %s", (buckets, why, says) => {
    expect(setBuckets(current, publicAddress, buckets)).toMatchObject({ why, reason: expect.stringMatching(says) });
  });

  test("is refused if the epoch's record has no room for another address", () => {
    const layouts = new Map(
      Array.from({ length: layoutsMax }, (_, n) => [ip(`10.1.${n >> 8}.${n & 255}`), { buckets: 2, generation: 1 }]),
    );
    expect(setBuckets({ ...current, layouts }, publicAddress, 2)).toMatchObject({ why: "limit" });
  });

  test("is preserved when an operator or a coordinator moves shards", () => {
    const { layouts } = relaid(current, 4);
    const moved = moveShard({ ...current, layouts: layouts ?? new Map() }, 0, t2);
    expect(moved).toMatchObject({ next: { layouts } });
    const placed = nextAssignment(
      situation(candidates(2), { shards: 8, previous: { ...current, layouts: layouts ?? new Map() } }),
    );
    expect(placed).toMatchObject({ kind: "changed", next: { layouts } });
  });

  test("is not completed if another change has replaced it", () => {
    expect(settleBuckets(relaid(current, 4), publicAddress, { buckets: 2, generation: 7, before: 1 })).toBeUndefined();
    expect(settleBuckets(current, publicAddress, { buckets: 2, generation: 1, before: 1 })).toBeUndefined();
  });
});
