/**
 * Changes the number of buckets of addresses at random times. As with real coordinators, each address has one change at
 * a time.
 */
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { type Layout, layoutOf, shardsOf } from "../../../src/core/flow/layout.ts";
import type { Random } from "../random.ts";
import type { Instance } from "./instance.ts";

const chanceOfChange = 0.02;
/** Probability per tick that an instance takes its next step. */
const chanceOfStep = 0.1;

interface Change {
  readonly layout: Layout;
  /** By instance and shard, the end of the stream when the instance had published all of its flows. */
  readonly published: Map<string, ReadonlyMap<number, number>>;
}

export interface BucketParts {
  readonly shards: number;
  readonly random: Random;
  readonly instances: readonly Instance[];
  /** Returns the position of the shard's last message. */
  readonly endOf: (shard: number) => number;
  /** True if every holder has applied the stream up to this position and lacks no messages. */
  readonly isApplied: (shard: number, position: number) => boolean;
}

export class BucketChanges {
  /** Layouts of the newest epoch. */
  layouts: ReadonlyMap<IpAddress, Layout> = new Map();
  /** Layouts before the last change, which clients use until they learn the newest epoch. */
  former: ReadonlyMap<IpAddress, Layout> = new Map();
  settled = 0;
  readonly #parts: BucketParts;
  readonly #changes = new Map<IpAddress, Change>();

  constructor(parts: BucketParts) {
    this.#parts = parts;
  }

  /** Must be called when all earlier messages are stored. */
  tick(mayBegin: boolean): void {
    const { random } = this.#parts;
    if (mayBegin && random.chance(chanceOfChange)) this.#begin();
    for (const [address, change] of [...this.#changes]) {
      for (const instance of this.#concerned(address)) this.#proceed(instance, address, change);
      if (this.#isComplete(address, change)) this.#settle(address, change.layout);
    }
  }

  /** Forgets what the instance had published before its restart. */
  restarted({ name }: Instance): void {
    for (const { published } of this.#changes.values()) published.delete(name);
  }

  #begin(): void {
    const { random, instances, shards } = this.#parts;
    const addresses = [...new Set(instances.flatMap((it) => it.addresses))];
    const address = addresses[random.below(addresses.length)] as IpAddress;
    const { buckets: before, generation } = layoutOf(this.layouts, address);
    const buckets = 1 + random.below(shards);
    if (this.#changes.has(address) || buckets === before) return;
    const layout = { buckets, generation: generation + 1, before };
    this.#changes.set(address, { layout, published: new Map() });
    this.#store(address, layout);
  }

  #proceed(instance: Instance, address: IpAddress, { layout, published }: Change): void {
    const { random, shards, endOf } = this.#parts;
    if (published.has(instance.name)) return;
    if (instance.stageOf(address) === "done")
      published.set(instance.name, new Map(shardsOf(address, layout, shards).map((shard) => [shard, endOf(shard)])));
    else if (random.chance(chanceOfStep)) instance.proceed(address, layout, random);
  }

  #isComplete(address: IpAddress, { published }: Change): boolean {
    return this.#concerned(address).every(({ name }) => {
      const positions = published.get(name);
      return positions !== undefined && [...positions].every(([shard, at]) => this.#parts.isApplied(shard, at));
    });
  }

  #settle(address: IpAddress, { buckets, generation }: Layout): void {
    this.#changes.delete(address);
    this.settled++;
    this.#store(address, { buckets, generation });
  }

  #store(address: IpAddress, layout: Layout): void {
    this.former = this.layouts;
    this.layouts = new Map(this.layouts).set(address, layout);
    for (const instance of this.#concerned(address)) instance.setLayout(address, layout);
  }

  #concerned(address: IpAddress): readonly Instance[] {
    return this.#parts.instances.filter(({ addresses }) => addresses.includes(address));
  }
}
