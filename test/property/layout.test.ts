/** Checks where flows are stored, for any address, number of buckets and number of shards. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { type FlowKey, flowKeyText } from "../../src/core/flow/flow.ts";
import { keyWords, writeKeyWords } from "../../src/core/flow/flow-words.ts";
import { KeyDigest, SlotDigests, slotOf, slotOfWords } from "../../src/core/flow/key-digest.ts";
import {
  belongsTo,
  bucketsMax,
  isNewerLayout,
  type Layout,
  newShardsOf,
  oldShardsOf,
  oneBucket,
  placeOf,
  shardOfKey,
  shardsOf,
  shardsToAsk,
  shardsUnder,
} from "../../src/core/flow/layout.ts";
import { Layouts } from "../../src/core/flow/layouts.ts";
import { shardOf } from "../../src/core/flow/shard.ts";
import { anyAddress, anyKey, keyOf, publicAddress } from "../support/flows.ts";

const anyShards = fc.integer({ min: 1, max: 128 });
const anyLayout = (shards: number): fc.Arbitrary<Layout> => {
  const buckets = fc.integer({ min: 1, max: Math.min(bucketsMax, shards) });
  return fc
    .record({ buckets, before: fc.option(buckets, { nil: undefined }), generation: fc.integer({ min: 1, max: 9 }) })
    .map(({ before, ...rest }) => (before === undefined ? rest : { ...rest, before }));
};
const anyCase = anyShards.chain((shards) =>
  fc.record({ shards: fc.constant(shards), layout: anyLayout(shards), key: anyKey, address: anyAddress }),
);

describe("a layout", () => {
  test("puts every flow into one of the address's distinct shards, and a single bucket into the default shard (K1)", async () => {
    await fc.assert(
      fc.property(anyCase, ({ shards, layout, key, address }) => {
        const under = shardsUnder(address, layout.buckets, shards);
        expect(new Set(under).size).toBe(layout.buckets);
        expect(under[0]).toBe(shardOf(address, shards));
        expect(shardOfKey(key, oneBucket, shards)).toBe(shardOf(key.address, shards));
        expect(shardsUnder(key.address, layout.buckets, shards)).toContain(shardOfKey(key, layout, shards));
      }),
    );
  });

  test("makes look-ups query the current and the previous shard of a flow, and no other (K2)", async () => {
    await fc.assert(
      fc.property(anyCase, ({ shards, layout, key }) => {
        const { before = layout.buckets } = layout;
        const wanted = [layout.buckets, before].map((buckets) => shardOfKey(key, { ...oneBucket, buckets }, shards));
        expect(shardsToAsk(key, layout, shards)).toEqual([...new Set(wanted)]);
        expect(shardsOf(key.address, layout, shards)).toEqual(expect.arrayContaining(wanted));
      }),
    );
  });

  test("divides its shards into new ones and those of the previous layout", async () => {
    await fc.assert(
      fc.property(anyCase, ({ shards, layout, address }) => {
        const [added, previous] = [newShardsOf(address, layout, shards), oldShardsOf(address, layout, shards)];
        expect(added.filter((shard) => previous.includes(shard))).toEqual([]);
        expect(new Set([...added, ...previous])).toEqual(new Set(shardsOf(address, layout, shards)));
        if (layout.before !== undefined) expect(previous).toEqual(shardsUnder(address, layout.before, shards));
      }),
    );
  });

  test("determines the same flows for a shard as the shard of each key does", async () => {
    await fc.assert(
      fc.property(anyCase, ({ shards, layout, key }) => {
        for (const shard of new Set([0, shards - 1, ...shardsOf(key.address, layout, shards)])) {
          const belongs = belongsTo(placeOf(key.address, layout, shard, shards), slotOf(key));
          expect(belongs).toBe(shardOfKey(key, layout, shards) === shard);
        }
      }),
    );
  });

  test("gives the same shard for packed keys and in the class Layouts", async () => {
    await fc.assert(
      fc.property(anyCase, ({ shards, layout, key }) => {
        const words = new Uint32Array(keyWords);
        writeKeyWords(key, words);
        expect(slotOfWords(key.address, words, 0)).toBe(slotOf(key));
        const layouts = new Layouts(shards);
        expect(layouts.shardOf(key)).toBe(shardOf(key.address, shards));
        layouts.take(key.address, layout);
        expect(layouts.shardOf(key)).toBe(shardOfKey(key, layout, shards));
        for (const shard of shardsOf(key.address, layout, shards))
          expect(layouts.membersOf(shard, []).has(key)).toBe(shardOfKey(key, layout, shards) === shard);
      }),
    );
  });

  test("distributes flows that differ only in a port over all buckets", () => {
    for (const buckets of [2, 3, 4, 8, 16, 32, 64]) {
      const counts = new Map<number, number>();
      const flows = 1_000 * buckets;
      for (let port = 0; port < flows; port++) {
        const shard = shardOfKey(keyOf(port & 0xffff), { ...oneBucket, buckets }, 64);
        counts.set(shard, (counts.get(shard) ?? 0) + 1);
      }
      for (const count of counts.values()) expect(count / (flows / buckets)).toBeGreaterThan(0.6);
      expect(counts.size).toBe(buckets);
    }
  });

  test("is only replaced by one with a higher generation, or by the settled one of the same generation (K5)", () => {
    const layouts = new Layouts(8);
    const moving = { buckets: 4, generation: 2, before: 1 };
    const settled = { buckets: 4, generation: 2 };
    expect(isNewerLayout(settled, moving)).toBe(true);
    for (const layout of [oneBucket, moving, settled, moving, { buckets: 2, generation: 1 }])
      layouts.take(publicAddress, layout);
    expect(layouts.of(publicAddress)).toEqual(settled);
  });

  test("has a digest for every bucket, computed from the digests of the slots", async () => {
    await fc.assert(
      fc.property(
        fc.uniqueArray(anyKey, { selector: flowKeyText }),
        fc.integer({ min: 1, max: 8 }),
        (keys, buckets) => {
          const digests = new SlotDigests();
          for (const key of keys) digests.add(key);
          const [gone, ...rest] = keys;
          if (gone !== undefined) digests.remove(gone);
          for (let bucket = 0; bucket < buckets; bucket++) {
            const isIn = (key: FlowKey): boolean => slotOf(key) % buckets === bucket;
            const wanted = new KeyDigest();
            for (const key of rest.filter(isIn)) wanted.add(key);
            const { flows, keyXor } = digests.sum((slot) => slot % buckets === bucket);
            expect({ flows, keyXor }).toEqual({ flows: wanted.flows, keyXor: wanted.keyXor });
          }
        },
      ),
    );
  });
});
