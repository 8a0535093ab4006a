/**
 * Bucket layouts: they determine the shards that hold the flows of an address.
 *
 * By default, an address has one bucket, so all of its flows are in one shard. A busy address can have more buckets,
 * which are in consecutive shards. Each change of an address's layout has its own generation. While `before` is set,
 * flows may still be in the shards of the previous layout, so look-ups have to query these shards as well (SPEC K1 to
 * K8).
 */
import type { IpAddress } from "./address.ts";
import type { FlowKey } from "./flow.ts";
import { slotOf, slots } from "./key-digest.ts";
import { fnv1a32 } from "./shard.ts";

export interface Layout {
  /** 1 to {@link bucketsMax}, and at most the number of shards. */
  readonly buckets: number;
  /** Increases with each change; 0 if the address has always had the default layout. */
  readonly generation: number;
  /** Number of buckets of the previous generation. Absent if no flows are left in its shards. */
  readonly before?: number;
}

export interface AddressLayout {
  readonly address: IpAddress;
  readonly layout: Layout;
}

/** States which flows of an address belong to one shard under a given layout. */
export interface ShardPart {
  readonly buckets: number;
  readonly generation: number;
  /** Bucket of the address that is in the shard; absent if there is none. */
  readonly bucket?: number;
}

export interface AddressPlace extends ShardPart {
  readonly address: IpAddress;
}

export type LayoutMap = ReadonlyMap<IpAddress, Layout>;

/** Maximum number of buckets of an address. The bucket of a flow is its slot modulo the number of buckets. */
export const bucketsMax = slots;
/** Maximum number of addresses in a cluster that have, or once had, more than one bucket. */
export const layoutsMax = 1_024;
export const layoutGenerationMax = 0xffff_ffff;

export const oneBucket: Layout = { buckets: 1, generation: 0 };

/** Bucket 0 is in the same shard under every layout. */
export function shardOfBucket(address: IpAddress, bucket: number, shards: number): number {
  return (fnv1a32(address) + bucket) % shards;
}

export function shardUnder(key: FlowKey, buckets: number, shards: number): number {
  return shardOfBucket(key.address, buckets === 1 ? 0 : slotOf(key) % buckets, shards);
}

/** Returns the shard to which changes of the flow are published. */
export function shardOfKey(key: FlowKey, layout: Layout, shards: number): number {
  return shardUnder(key, layout.buckets, shards);
}

/**
 * Returns the shards that may hold the flow, the current one first. There are two only while the flow moves to another
 * shard.
 */
export function shardsToAsk(key: FlowKey, layout: Layout, shards: number): readonly number[] {
  const now = shardOfKey(key, layout, shards);
  if (layout.before === undefined) return [now];
  const before = shardUnder(key, layout.before, shards);
  return before === now ? [now] : [now, before];
}

export function shardsUnder(address: IpAddress, buckets: number, shards: number): readonly number[] {
  return Array.from({ length: buckets }, (_, bucket) => shardOfBucket(address, bucket, shards));
}

/** Returns all shards that may hold flows of the address, newly added ones first. */
export function shardsOf(address: IpAddress, layout: Layout, shards: number): readonly number[] {
  return [...newShardsOf(address, layout, shards), ...oldShardsOf(address, layout, shards)];
}

/** Returns the shards that the previous layout did not have, or all shards if no flows are moving. */
export function newShardsOf(address: IpAddress, { buckets, before }: Layout, shards: number): readonly number[] {
  const now = shardsUnder(address, buckets, shards);
  return before === undefined ? now : now.slice(before);
}

/** Returns the shards of the previous layout, or none if no flows are moving. */
export function oldShardsOf(address: IpAddress, { before }: Layout, shards: number): readonly number[] {
  return before === undefined ? [] : shardsUnder(address, before, shards);
}

export function placeOf(address: IpAddress, layout: Layout, shard: number, shards: number): AddressPlace {
  const { buckets, generation } = layout;
  const bucket = (shard + shards - shardOfBucket(address, 0, shards)) % shards;
  return bucket < buckets ? { address, buckets, generation, bucket } : { address, buckets, generation };
}

export function belongsTo({ buckets, bucket }: ShardPart, slot: number): boolean {
  return slot % buckets === bucket;
}

export function layoutOf(layouts: LayoutMap | undefined, address: IpAddress): Layout {
  return layouts?.get(address) ?? oneBucket;
}

export function isSameLayout(one: Layout, other: Layout): boolean {
  return one.buckets === other.buckets && one.generation === other.generation && one.before === other.before;
}

/**
 * Merges two sets of layouts and keeps the newer layout of each address. Addresses that are missing in `after` keep
 * their layout.
 */
export function newestLayouts(before: LayoutMap, after: LayoutMap): LayoutMap {
  const newest = new Map(after);
  for (const [address, layout] of before)
    if (isNewerLayout(layout, layoutOf(after, address))) newest.set(address, layout);
  return newest;
}

export function changedLayouts(before: LayoutMap | undefined, after: LayoutMap | undefined): ReadonlySet<IpAddress> {
  const named = new Set([...(before?.keys() ?? []), ...(after?.keys() ?? [])]);
  return new Set([...named].filter((address) => !isSameLayout(layoutOf(before, address), layoutOf(after, address))));
}

/**
 * True if `one` has the higher generation, or if both have the same generation and flows are still moving only under
 * `other`.
 */
export function isNewerLayout(one: Layout, other: Layout): boolean {
  if (one.generation !== other.generation) return one.generation > other.generation;
  return one.before === undefined && other.before !== undefined;
}
