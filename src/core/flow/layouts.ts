/**
 * Keeps the newest layout of each of an instance's addresses, and determines the shard to which each flow is published.
 */
import type { IpAddress } from "./address.ts";
import { addressesPerMessageMax } from "./events.ts";
import type { FlowKey } from "./flow.ts";
import { slotOf } from "./key-digest.ts";
import { type AddressPlace, belongsTo, isNewerLayout, type Layout, oneBucket, placeOf, shardsOf } from "./layout.ts";
import { fnv1a32 } from "./shard.ts";

/** Determines which flows belong to a shard under the layouts at the time of its creation. */
export interface Membership {
  readonly places: readonly AddressPlace[];
  has(key: FlowKey): boolean;
}

export class Layouts {
  readonly #shards: number;
  readonly #layouts = new Map<IpAddress, Layout>();
  /**
   * Addresses of which not all flows have been published to the shards of the current layout. Until then, the previous
   * shards must keep them.
   */
  readonly #moving = new Set<IpAddress>();
  /** Cached values for the last address, because consecutive flows mostly have the same address. */
  #lastAddress: IpAddress | undefined;
  #lastBase = 0;
  #lastBuckets = 1;

  constructor(shards: number) {
    this.#shards = shards;
  }

  of(address: IpAddress): Layout {
    return this.#layouts.get(address) ?? oneBucket;
  }

  /** Adopts the layout unless a newer one is known. */
  take(address: IpAddress, layout: Layout): void {
    const known = this.#layouts.get(address);
    if (known !== undefined && !isNewerLayout(layout, known)) return;
    this.#layouts.set(address, layout);
    if (layout.before === undefined) this.#moving.delete(address);
    else this.#moving.add(address);
    this.#lastAddress = undefined;
  }

  shardOf(key: FlowKey): number {
    const { address } = key;
    if (address !== this.#lastAddress) {
      this.#lastAddress = address;
      this.#lastBase = fnv1a32(address);
      this.#lastBuckets = this.of(address).buckets;
    }
    return (this.#lastBase + (this.#lastBuckets === 1 ? 0 : slotOf(key) % this.#lastBuckets)) % this.#shards;
  }

  shardsOf(address: IpAddress): readonly number[] {
    return shardsOf(address, this.of(address), this.#shards);
  }

  placeIn(shard: number, address: IpAddress): AddressPlace {
    return placeOf(address, this.of(address), shard, this.#shards);
  }

  /** Records that all flows of the address have been published to the shards of this layout generation. */
  toldAll(address: IpAddress, generation: number): void {
    if (this.of(address).generation === generation) this.#moving.delete(address);
  }

  /**
   * True if the shard may still hold flows that now belong to other shards, or may still lack flows that now belong to
   * it.
   */
  isMoving(shard: number): boolean {
    return [...this.#moving].some((address) => this.shardsOf(address).includes(shard));
  }

  /** Returns the places of the addresses for which the shard no longer has to keep flows that belong elsewhere. */
  releasedIn(shard: number): readonly AddressPlace[] {
    return [...this.#layouts]
      .filter(([address, { generation }]) => generation > 0 && !this.#moving.has(address))
      .map(([address]) => this.placeIn(shard, address));
  }

  /**
   * Determines which flows of `addresses` belong to the shard. Without `addresses`, it covers all known ones, starting
   * with those that have ever had several buckets. Those that do not fit into one message have the default layout.
   */
  membersOf(shard: number, addresses: readonly IpAddress[]): Membership {
    const named = addresses.length > 0 ? addresses : this.#known().slice(0, addressesPerMessageMax);
    const places = new Map(named.map((it) => [it, this.placeIn(shard, it)]));
    return {
      places: [...places.values()],
      has: (key) => {
        const place = places.get(key.address) ?? this.placeIn(shard, key.address);
        return place.buckets === 1 ? place.bucket === 0 : belongsTo(place, slotOf(key));
      },
    };
  }

  #known(): IpAddress[] {
    const known = [...this.#layouts];
    const named = [...known.filter(([, it]) => it.generation > 0), ...known.filter(([, it]) => it.generation === 0)];
    return named.map(([address]) => address);
  }
}
