/**
 * The flows of one shard as of one message of the event stream.
 *
 * Owns all rules about what a message changes. It uses no clock, randomness or I/O, so two tables that applied the same
 * messages are equal.
 *
 * Invariants: a message is applied once. A flow is in the table exactly while its owner's last report says that it is
 * live. A flow that its owner's snapshot omits has ended, unless the address's layout assigns it to another shard. In
 * that case it stays until the owner releases it from this shard, and is then removed without being reported as closed
 * (SPEC K4). If messages of a sender are missing, the sender is `broken` and the shard incomplete until a snapshot of
 * all of the sender's flows arrives.
 */

import type { ChangedCounts } from "../cluster/rpc/client/tracker-queries.ts";
import type { IpAddress } from "../core/flow/address.ts";
import type { FlowEvent, FlowEventBatch } from "../core/flow/events.ts";
import type { Flow, FlowKey, LiveFlow } from "../core/flow/flow.ts";
import { directed } from "../core/flow/flow.ts";
import { keyWords, writeKeyWords, writeLong } from "../core/flow/flow-words.ts";
import { isSameDigest } from "../core/flow/key-digest.ts";
import { type AddressPlace, belongsTo, type ShardPart } from "../core/flow/layout.ts";
import type { PackedRows } from "../core/flow/packed-rows.ts";
import { AddressFlows } from "./address-flows.ts";
import { FlowChanges } from "./flow-changes.ts";
import type { FlowQuery, OwnedFlows, OwnedSlab, OwnerCount } from "./owner-index.ts";
import { replaceAllBoots, replaceOtherBoots, type Sender, trackSequence } from "./sender.ts";
import { Senders } from "./senders.ts";
import { ShardFlows } from "./shard-flows.ts";
import { ShardPlaces } from "./shard-places.ts";
import type { Tombstone } from "./tombstones.ts";

export type Applied =
  | { readonly kind: "applied"; readonly changes: FlowChanges; readonly resync?: string }
  /** The message is a duplicate, or comes from a boot that a later one has replaced. */
  | { readonly kind: "dropped" };

export type Found =
  | { readonly kind: "owned"; readonly flow: Flow }
  | { readonly kind: "closed"; readonly owner: string }
  | { readonly kind: "absent" }
  /** The flow belongs to another bucket of its address. */
  | { readonly kind: "elsewhere" };

const dropped: Applied = { kind: "dropped" };
/**
 * Scratch buffer for the stream sequence at which a snapshot began. Sharing it is safe because its use is synchronous.
 */
const begun = new Uint32Array(2);
/** Scratch buffer for the key of a look-up. */
const soughtKey = new Uint32Array(keyWords);

export class ShardTable {
  readonly #flows = new ShardFlows();
  readonly #senders = new Senders();
  readonly #places = new ShardPlaces();
  #sequence: bigint;

  constructor(sequence = 0n) {
    this.#sequence = sequence;
  }

  /** Stream sequence of the last message applied; 0 if there is none. */
  get sequence(): bigint {
    return this.#sequence;
  }

  get size(): number {
    return this.#flows.index.size;
  }

  /** Advances the position past an invalid message. */
  skip(sequence: bigint): void {
    if (sequence > this.#sequence) this.#sequence = sequence;
  }

  apply(sequence: bigint, batch: FlowEventBatch<PackedRows>): Applied {
    if (sequence <= this.#sequence) return dropped;
    this.#sequence = sequence;
    const applied = this.#applyNext(sequence, batch);
    // Expires afterwards, because one message may end all flows of an instance.
    this.#flows.tombstones.expire(sequence);
    return applied;
  }

  #applyNext(sequence: bigint, batch: FlowEventBatch<PackedRows>): Applied {
    const { body } = batch;
    const changes = new FlowChanges();
    this.#flows.begin(sequence);
    const via = (address: IpAddress, owner: string): string | undefined => this.#senders.via(address, owner);
    if (body.kind === "address-owned" || body.kind === "instance-gone") {
      this.#applyOrder(body, changes);
      return { kind: "applied", changes: changes.seal(via) };
    }
    const sender = this.#senders.of(batch.instance);
    const verdict = trackSequence(sender, batch.boot, batch.sequence);
    if (verdict === "drop") return dropped;
    const gap = verdict === "gap" ? `messages before ${batch.sequence} of boot ${batch.boot} are missing` : undefined;
    if (gap !== undefined) this.#senders.mark(sender, true);
    const resync = this.#applyEvent(sender, batch, changes) ?? gap;
    if (resync !== undefined) this.#senders.mark(sender, true);
    changes.seal(via);
    return resync === undefined ? { kind: "applied", changes } : { kind: "applied", changes, resync };
  }

  find(key: FlowKey): Found {
    writeKeyWords(key, soughtKey);
    const place = this.at(key.address).find(soughtKey);
    if (place === undefined) return this.ended(key);
    const { owner, via, slab, slot } = place;
    const { state, openedAtMs, generation, direction } = slab.factsAt(slot);
    const flow = directed<LiveFlow>({ key, owner, state, openedAtMs, generation }, direction);
    return { kind: "owned", flow: via === undefined ? flow : { ...flow, via } };
  }

  /** For many look-ups at one address. The result is valid until the next change. */
  at(address: IpAddress): AddressFlows {
    return new AddressFlows(this.#flows.index.slabsAt(address), this.#senders.forwardersAt(address));
  }

  /** The answer for a flow that is not live in this shard. */
  ended(key: FlowKey): Exclude<Found, { kind: "owned" }> {
    if (this.#places.belongsElsewhere(key)) return { kind: "elsewhere" };
    const tombstone = this.#flows.tombstones.get(key);
    return tombstone === undefined ? { kind: "absent" } : { kind: "closed", owner: tombstone.owner };
  }

  /**
   * The matching flows as of now, even if messages are applied while they are read. Yields undefined after many skipped
   * flows, so that the reader can pause.
   */
  flowsOf(query: FlowQuery): Generator<Flow | undefined> {
    const found = this.#flows.index.matching(query).map(({ owner, ...flows }) => {
      return { ...flows, via: this.#senders.via(query.address, owner) };
    });
    return seenFlows(found);
  }

  counts(address?: IpAddress): OwnerCount[] {
    return this.#flows.index.counts(address);
  }

  countsAfter(cursor: string): ChangedCounts {
    return this.#flows.index.countsAfter(cursor);
  }

  /** The addresses that have flows here, and another layout than the default one. */
  placedAddresses(): IpAddress[] {
    const placed = Array.from(this.#places.all(), ({ address }) => address);
    return placed.filter((address) => this.#flows.index.owners(address).length > 0);
  }

  /** Counts only flows whose key is in a wanted slot of the layout. Reads every flow of the address. */
  countsIn(address: IpAddress, isWanted: (slot: number) => boolean): OwnerCount[] {
    return this.#flows.index.countsIn(address, isWanted);
  }

  /**
   * Which flows of the address belong to this shard, by the newest layout that any message has named. Undefined: the
   * default layout, so all of them.
   */
  placeOf(address: IpAddress): ShardPart | undefined {
    return this.#places.of(address);
  }

  places(): Iterable<AddressPlace> {
    return this.#places.all();
  }

  senders(): Iterable<Sender> {
    return this.#senders.all();
  }

  /** Senders with missing messages. The known state of their flows may be wrong. */
  brokenSenders(): readonly string[] {
    return [...this.#senders.broken()];
  }

  /** No sender is broken. */
  get whole(): boolean {
    return this.#senders.broken().size === 0;
  }

  /** Marks the data of this instance as lost, so that it is asked for a snapshot. */
  awaitSnapshotOf(instance: string): void {
    this.#senders.mark(this.#senders.of(instance), true);
  }

  /** The slabs of all addresses, valid until the next change. */
  slabs(): Iterable<OwnedSlab> {
    return this.#flows.index.slabs();
  }

  /** Ended flows in the order in which they ended, valid until the next change. */
  tombstones(): Iterable<Tombstone> {
    return this.#flows.tombstones.all();
  }

  /** Adds the row of a live flow. Add each flow once, then call {@link restored}. */
  restoreFlow(owner: string, address: IpAddress, words: Uint32Array, at: number): void {
    this.#flows.index.fill(owner, address, words, at);
  }

  /** Call it after the last {@link restoreFlow}, before the table is queried or applies messages. */
  restored(): void {
    this.#flows.index.index();
  }

  /** Call it in the order of `closedAt`. */
  restoreTombstone(tombstone: Tombstone): void {
    this.#flows.tombstones.put(tombstone);
  }

  restoreSender(sender: Sender): void {
    this.#senders.restore(sender);
  }

  restorePlace(place: AddressPlace): void {
    this.#places.take(place);
  }

  /** Returns the reason if the sender has to be asked for a snapshot. */
  #applyEvent(sender: Sender, { boot, body }: FlowEventBatch<PackedRows>, changes: FlowChanges): string | undefined {
    switch (body.kind) {
      case "changes":
        for (let row = 0; row < body.rows.length; row++) this.#flows.applyRow(sender.instance, body.rows, row, changes);
        return undefined;
      case "snapshot-begin":
        return this.#beginSnapshot(sender, boot, body);
      case "snapshot-page":
        if (sender.snapshot?.id !== body.snapshot || sender.snapshot.boot !== boot) return undefined;
        sender.snapshot.flows += body.rows.length;
        for (let row = 0; row < body.rows.length; row++)
          this.#flows.confirmRow(sender.instance, body.rows, row, changes);
        return undefined;
      case "snapshot-end":
        if (sender.snapshot?.id !== body.snapshot || sender.snapshot.boot !== boot) return undefined;
        return this.#endSnapshot(sender, body.flows, changes);
      case "digest":
        return this.#compare(sender, body);
      case "forwarding":
        this.#senders.setForwards(sender, body.forwards);
        return undefined;
      case "places":
        for (const place of body.places) this.#takePlace(sender.instance, place, body.released);
        return undefined;
      case "barrier":
      case "tick":
        // These messages only advance the position.
        return undefined;
      case "address-owned":
      case "instance-gone":
        throw new Error(`${body.kind} has no sender`);
    }
  }

  #applyOrder(order: FlowEvent & { kind: "address-owned" | "instance-gone" }, changes: FlowChanges): void {
    if (order.kind === "address-owned") {
      const others = this.#flows.index.owners(order.address).filter((owner) => owner !== order.instance);
      for (const owner of others)
        for (const place of this.#flows.index.placesOf(owner, [order.address]))
          if (place.slab.factsAt(place.slot).generation <= order.generation) this.#flows.closeAt(place, changes);
      return;
    }
    for (const place of this.#flows.index.placesOf(order.instance)) this.#flows.closeAt(place, changes);
    const sender = this.#senders.known(order.instance);
    if (sender === undefined) return;
    replaceAllBoots(sender);
    this.#senders.setForwards(sender, []);
    this.#senders.mark(sender, false);
  }

  #beginSnapshot(sender: Sender, boot: string, begin: FlowEvent & { kind: "snapshot-begin" }): string | undefined {
    const restarted = replaceOtherBoots(sender, boot);
    const scope = new Set(begin.addresses);
    if (restarted && scope.size === 0) this.#senders.setForwards(sender, []);
    const { snapshot: id, addresses, places } = begin;
    for (const place of places) this.#places.take(place);
    sender.snapshot = { id, boot, begunAt: this.#sequence, addresses, places, flows: 0 };
    const unverified =
      restarted && scope.size > 0 && this.#flows.index.addressesOf(sender.instance).some((it) => !scope.has(it));
    return unverified ? `the first snapshot of the new boot ${boot} omits addresses that have flows` : undefined;
  }

  #endSnapshot(sender: Sender, flows: number, changes: FlowChanges): string | undefined {
    const snapshot = sender.snapshot;
    delete sender.snapshot;
    if (snapshot === undefined) return undefined;
    if (snapshot.flows !== flows) return `snapshot ${snapshot.id} has ${snapshot.flows} flows instead of ${flows}`;
    const all = snapshot.addresses.length === 0;
    const places = new Map(snapshot.places.map((place) => [place.address, place]));
    writeLong(begun, 0, snapshot.begunAt);
    const [high = 0, low = 0] = begun;
    for (const address of all ? this.#flows.index.addressesOf(sender.instance) : snapshot.addresses) {
      // Undefined: the sender has no flows at the address.
      const place = places.get(address);
      if (place !== undefined && place.bucket === undefined) continue;
      for (const found of this.#flows.index.placesOf(sender.instance, [address])) {
        const { slab, slot } = found;
        if (slab.isChangedSince(slot, high, low)) continue;
        if (place === undefined || belongsTo(place, slab.keySlotAt(slot))) this.#flows.closeAt(found, changes);
      }
    }
    if (all) this.#senders.mark(sender, false);
    return undefined;
  }

  #takePlace(owner: string, place: AddressPlace, released: boolean): void {
    this.#places.take(place);
    // A sender with an outdated layout does not know which flows belong to other shards now.
    if (!released || !this.#places.isNewest(place)) return;
    this.#flows.index.retain(owner, place.address, (slot) => belongsTo(place, slot));
  }

  /** Compares the sender's digest with the table. Skipped while messages are known to be missing. */
  #compare(sender: Sender, digest: FlowEvent & { kind: "digest" }): string | undefined {
    if (sender.broken) return undefined;
    const own = this.#flows.index.digestOf(sender.instance);
    if (isSameDigest(own, digest)) return undefined;
    return `the instance reports ${digest.flows} flows with digest ${digest.keyXor.toString(16)}, but the tracker has ${own.flows} flows with digest ${own.keyXor.toString(16)}`;
  }
}

type SeenFlows = Omit<OwnedFlows, "owner"> & { readonly via: string | undefined };

function* seenFlows(found: readonly SeenFlows[]): Generator<Flow | undefined> {
  try {
    for (const { flows, via } of found)
      for (const flow of flows) yield via === undefined || flow === undefined ? flow : { ...flow, via };
  } finally {
    // Also closes the views that were not started, because the reader may stop early.
    for (const { close } of found) close();
  }
}
