import { expect, it } from "vitest";
import { slotOf } from "../../../../src/core/flow/key-digest.ts";
import {
  changedLayouts,
  isNewerLayout,
  type Layout,
  newestLayouts,
  newShardsOf,
  oneBucket,
  shardOfKey,
} from "../../../../src/core/flow/layout.ts";
import { Layouts } from "../../../../src/core/flow/layouts.ts";
import { fnv1a32, shardOf } from "../../../../src/core/flow/shard.ts";
import { ip, keyOf, publicAddress } from "../../../support/flows.ts";

const other = ip("203.0.113.11");
const first = shardOf(publicAddress, 8);
const settled: Layout = { buckets: 3, generation: 1 };
const moving: Layout = { ...settled, before: 1 };
const only = (layout: Layout) => new Map([[publicAddress, layout]]);

it("the hash that chooses a shard is the 32-bit FNV-1a", () => {
  expect(["", "a"].map(fnv1a32)).toEqual([0x811c9dc5, 0xe40c292c]);
});

it("an address's buckets are in consecutive shards, and each flow belongs to one of them", () => {
  const layouts = new Layouts(8);
  expect([other, publicAddress].map((address) => layouts.shardOf(keyOf(1, address)))).toEqual([
    shardOf(other, 8),
    first,
  ]);
  layouts.take(publicAddress, settled);
  const shards = [0, 1, 2].map((bucket) => (first + bucket) % 8);
  expect([layouts.shardsOf(publicAddress), newShardsOf(publicAddress, moving, 8)]).toEqual([shards, shards.slice(1)]);
  expect(layouts.placeIn((first + 3) % 8, publicAddress).bucket).toBeUndefined();
  for (const key of Array.from({ length: 12 }, (_, port) => keyOf(port))) {
    const members = shards.filter((shard) => layouts.membersOf(shard, []).has(key));
    expect([layouts.shardOf(key), shardOfKey(key, settled, 8), ...members]).toEqual(
      Array(3).fill(shards[slotOf(key) % 3]),
    );
  }
});

it("the newer of two layouts counts, and any difference is a change", () => {
  const history = [oneBucket, moving, settled, { ...settled, generation: 2 }];
  for (const [i, one] of history.entries())
    for (const [j, another] of history.entries()) {
      expect([isNewerLayout(one, another), changedLayouts(only(one), only(another)).size > 0]).toEqual([
        i > j,
        i !== j,
      ]);
      expect(newestLayouts(only(one), only(another)).get(publicAddress)).toBe(history[Math.max(i, j)]);
    }
  expect(changedLayouts(only(settled), only({ ...settled, buckets: 2 })).size).toBe(1);
});

it.each<[string, (layouts: Layouts) => void]>([
  ["all flows are published", (layouts) => layouts.toldAll(publicAddress, 1)],
  ["the change has ended", (layouts) => layouts.take(publicAddress, settled)],
])("a shard is released from its former flows when %s", (_, finish) => {
  const layouts = new Layouts(8);
  layouts.take(other, oneBucket);
  layouts.take(publicAddress, moving);
  layouts.toldAll(publicAddress, 0);
  expect([layouts.isMoving(first), layouts.releasedIn(first)]).toEqual([true, []]);
  finish(layouts);
  expect([layouts.isMoving(first), layouts.releasedIn(first)]).toEqual([
    false,
    [{ address: publicAddress, ...settled, bucket: 0 }],
  ]);
});

it("a whole shard's places begin with the addresses whose layout has changed", () => {
  const layouts = new Layouts(8);
  layouts.take(other, oneBucket);
  layouts.take(publicAddress, settled);
  expect(layouts.membersOf(first, []).places.map(({ address }) => address)).toEqual([publicAddress, other]);
});
