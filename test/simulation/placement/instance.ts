/** Simulates an agent and its flows. The real sequencer numbers its messages. */

import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { FlowEventBatch } from "../../../src/core/flow/events.ts";
import type { FlowRow } from "../../../src/core/flow/flow.ts";
import { type FlowKey, flowKeyText } from "../../../src/core/flow/flow.ts";
import { KeyDigest } from "../../../src/core/flow/key-digest.ts";
import { type Layout, oldShardsOf, placeOf, shardsUnder } from "../../../src/core/flow/layout.ts";
import { Layouts } from "../../../src/core/flow/layouts.ts";
import { type FlowChange, FlowSequencer } from "../../../src/core/flow/sequencer.ts";
import { ip, keyOf } from "../../support/flows.ts";
import type { Random } from "../random.ts";

const addressesEach = 3;
const portMax = 60;
const bufferedMax = 10_000;

/** Progress of a change of buckets. */
export type Stage = "not started" | "places published" | "publishing flows" | "done";

export class Instance {
  readonly name: string;
  readonly addresses: readonly IpAddress[];
  readonly #shards: number;
  readonly #firstPort: number;
  readonly #flows = new Map<string, FlowRow>();
  readonly #stages = new Map<IpAddress, Stage>();
  /** Buckets whose flows are still to be published. */
  readonly #unpublished = new Map<IpAddress, readonly number[]>();
  #boots = 0;
  #layouts: Layouts;
  #sequencer: FlowSequencer;

  constructor(index: number, shards: number, instances: number) {
    this.name = `vm-${index}`;
    this.#shards = shards;
    this.#firstPort = 1 + index * portMax;
    const own = Array.from({ length: addressesEach }, (_, address) => ip(`203.0.113.${10 * index + address}`));
    // The instance also owns flows of the first address of the next instance, which it held before.
    this.addresses = [...own, ip(`203.0.113.${10 * ((index + 1) % instances)}`)];
    this.#layouts = new Layouts(shards);
    this.#sequencer = this.#boot();
  }

  /** Opens, changes or closes one flow, and applies the same change to `oracle`. */
  churn(random: Random, oracle: Map<string, FlowKey>): void {
    const address = this.addresses[random.below(this.addresses.length)] as IpAddress;
    const key = keyOf(this.#firstPort + random.below(portMax), address);
    const text = flowKeyText(key);
    const known = this.#flows.get(text);
    if (known !== undefined && random.chance(0.5)) {
      this.#flows.delete(text);
      oracle.delete(text);
      this.#change({ ...known, state: "closed", opens: false });
      return;
    }
    const row: FlowRow = known ?? { key, state: "open", openedAtMs: 1_000, generation: 1n };
    this.#flows.set(text, row);
    oracle.set(text, key);
    this.#change({ ...row, opens: known === undefined });
  }

  /**
   * Takes a layout from a new state. Like a real agent, the instance continues to use the previous one until
   * {@link proceed}.
   */
  setLayout(address: IpAddress, layout: Layout): void {
    const { before, generation } = layout;
    this.#layouts.take(address, before === undefined ? layout : { buckets: before, generation: generation - 1 });
    if (before !== undefined) this.#stages.set(address, "not started");
  }

  stageOf(address: IpAddress): Stage {
    return this.#stages.get(address) ?? "done";
  }

  /** Takes the next step of a change. The messages of the previous step must be stored. */
  proceed(address: IpAddress, layout: Layout, random: Random): void {
    switch (this.stageOf(address)) {
      case "not started":
        this.#publishPlaces(address, layout, false);
        this.#stages.set(address, "places published");
        return;
      case "places published":
        this.#layouts.take(address, layout);
        this.#unpublished.set(address, random.sample(layout.buckets, layout.buckets));
        this.#stages.set(address, "publishing flows");
        return;
      case "publishing flows":
        this.#publishNext(address, layout);
        return;
      case "done":
    }
  }

  /** Restarts the agent's process. The kernel's connections and the agent's state are kept. */
  restart(layouts: ReadonlyMap<IpAddress, Layout>): void {
    this.#layouts = new Layouts(this.#shards);
    this.#sequencer = this.#boot();
    for (const address of this.addresses)
      this.setLayout(address, layouts.get(address) ?? { buckets: 1, generation: 0 });
    for (let shard = 0; shard < this.#shards; shard++) this.snapshot(shard);
  }

  snapshot(shard: number): void {
    this.#sequencer.snapshot(shard, [], [...this.#flows.values()]);
  }

  digest(): void {
    for (let shard = 0; shard < this.#shards; shard++) {
      const digest = new KeyDigest();
      for (const { key } of this.#flows.values()) if (this.#layouts.shardOf(key) === shard) digest.add(key);
      this.#sequencer.digest(shard, digest);
    }
  }

  *messages(shard: number): Generator<FlowEventBatch> {
    this.#sequencer.seal(shard);
    for (let taken = this.#sequencer.take(shard); taken !== undefined; taken = this.#sequencer.take(shard))
      yield taken.batch;
  }

  /**
   * Publishes the flows of the next bucket, in random order. After the last one, releases the previous shards from the
   * flows that have moved.
   */
  #publishNext(address: IpAddress, layout: Layout): void {
    const [bucket, ...rest] = this.#unpublished.get(address) ?? [];
    this.#unpublished.set(address, rest);
    const shard = shardsUnder(address, layout.buckets, this.#shards)[bucket ?? -1];
    if (shard !== undefined) {
      this.#snapshotOf(address, shard);
      return;
    }
    this.#layouts.toldAll(address, layout.generation);
    this.#publishPlaces(address, layout, true);
    this.#stages.set(address, "done");
  }

  #publishPlaces(address: IpAddress, layout: Layout, released: boolean): void {
    for (const shard of oldShardsOf(address, layout, this.#shards))
      this.#sequencer.places(shard, [placeOf(address, layout, shard, this.#shards)], released);
  }

  #change(change: FlowChange): void {
    this.#sequencer.change(this.#layouts.shardOf(change.key), change);
  }

  #snapshotOf(address: IpAddress, shard: number): void {
    const flows = [...this.#flows.values()].filter(({ key }) => key.address === address);
    this.#sequencer.snapshot(shard, [address], flows);
  }

  #boot(): FlowSequencer {
    const boot = `boot ${++this.#boots} of ${this.name}`;
    return new FlowSequencer({ instance: this.name, boot, layouts: this.#layouts, rowsMax: 8, bufferedMax });
  }
}
