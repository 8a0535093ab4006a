/**
 * Tracks this instance's flows: takes kernel events and listings, and publishes flow events.
 *
 * Owns the flow table. event-intake.ts takes the events, and flow-comparer.ts keeps the TCP flows equal to the sockets.
 * table-listings.ts lists all connections where many events may be missing: at the start, after an overflow, before a barrier.
 */

import type { GapCause } from "../../core/api/connection-events.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { Forward } from "../../core/flow/events.ts";
import type { Flow, FlowKey, FlowState, Protocol } from "../../core/flow/flow.ts";
import { FlowTable } from "../../core/flow/flow-table.ts";
import { type Digest, KeyDigest } from "../../core/flow/key-digest.ts";
import type { KnownFlow } from "../../core/flow/known-flow.ts";
import { belongsTo, isNewerLayout, type Layout, oneBucket } from "../../core/flow/layout.ts";
import type { Beginning, FlowEnd } from "../../core/flow/lifecycle.ts";
import {
  type ConntrackRecord,
  createFlowScope,
  type FlowScope,
  type ObservedChange,
  observeSocket,
  type SocketRecord,
  type Tuple,
} from "../../core/flow/observe.ts";
import type { Applied } from "../../core/flow/reconciliation.ts";
import type { EventBatch } from "../../core/flow/superseded.ts";
import type { Lookup } from "../../core/flow/verdicts.ts";
import { entryWith } from "../../core/node/entries.ts";
import type { AgentState, BarrierRequest } from "../../core/node/state.ts";
import type { BarrierReport } from "../../core/node/status.ts";
import { publicAddressOf } from "../../host/connections/served-address.ts";
import { abortable } from "../../runtime/abortable.ts";
import { forwardsByShard } from "../follow/forwards.ts";
import { ComparisonRounds } from "./comparison-rounds.ts";
import { EventIntake } from "./event-intake.ts";
import { FlowComparer } from "./flow-comparer.ts";
import { KeptDatagrams } from "./kept-datagrams.ts";
import { KernelFlows } from "./kernel-flows.ts";
import type { ObserverParts } from "./observer-parts.ts";
import { type ListingKind, TableListings } from "./table-listings.ts";

/**
 * Shards per tick that receive a snapshot although this instance has no flows there. All of the default 32 shards take
 * four seconds.
 */
const emptyShardsPerTick = 2;

export class FlowObserver implements Disposable {
  readonly #parts: ObserverParts;
  readonly #table: FlowTable;
  #flowScope: FlowScope = createFlowScope(new Map(), []);
  readonly #opened = new Map<IpAddress, number>();
  readonly #comparer: FlowComparer;
  readonly #rounds: ComparisonRounds;
  readonly #kernel: KernelFlows;
  readonly #kept: KeptDatagrams;
  readonly #intake: EventIntake;
  readonly #listings: TableListings;
  /** Shards for which a snapshot is being prepared, with a reason if another one was requested meanwhile. */
  readonly #publishing = new Map<number, string | undefined>();
  /**
   * Shards that still need a snapshot from this run of the agent, because they have had none or the last one failed.
   * Until then they may hold outdated flows of an earlier run.
   */
  readonly #outdated: Set<number>;
  #forwards: ReadonlyMap<number, readonly Forward[]> = new Map();
  /** Layouts of unfinished bucket changes, whether or not this agent has adopted them. */
  readonly #moving = new Map<IpAddress, Layout>();
  #follows: Pick<AgentState, "addresses"> = { addresses: [] };
  #drained: ReadonlySet<IpAddress> = new Set();
  readonly #firstState = Promise.withResolvers<void>();
  #watching = false;
  #overflows = 0;
  #openedEver = 0;

  constructor(parts: ObserverParts) {
    this.#parts = parts;
    this.#table = new FlowTable(parts.instance, parts.flowsMax, parts.connections?.log);
    const { connections, listed, lookups, clock, log } = parts;
    const kernel = new KernelFlows(lookups, () => (listed ? [this.#flowScope, listed.scope] : [this.#flowScope]));
    this.#comparer = new FlowComparer({
      table: this.#table,
      kernel,
      take: (change, record) => this.#apply(change, record),
      publish: (address, applied) => this.#publish(address, applied),
      readEvents: async () => connections?.readEvents(),
      missTranslated: (address, periodMs) => connections?.log.missTranslated(address, periodMs),
      clock,
      log,
    });
    this.#rounds = new ComparisonRounds({
      inTurn: (work) => this.#listings.inTurn("sockets", work),
      scan: () => this.#comparer.scan(this.addresses),
      list: (address, isRegular) => this.#relistMapped(address, isRegular),
      flows: () => this.#table.size,
      processorMs: () => lookups.processorMs(),
      clock,
      log,
    });
    this.#kernel = kernel;
    this.#kept = new KeptDatagrams(parts.visitSent);
    const common = {
      ...parts,
      table: this.#table,
      comparer: this.#comparer,
      kept: this.#kept,
      flowScope: () => this.#flowScope,
    };
    this.#intake = new EventIntake({
      ...common,
      kernel,
      isWatching: () => this.#watching,
      apply: (change, record, isBrief) => this.#apply(change, record, isBrief),
    });
    this.#listings = new TableListings({
      ...common,
      isMapped: (address) => this.#privateOf(address) !== undefined,
      listedAddresses: () => this.#listedAddresses(),
      onFull: (address, refused) => this.#onFull(address, refused),
    });
    this.#outdated = new Set(Array.from({ length: parts.shards }, (_, shard) => shard));
  }

  /** Takes over the addresses of a new state. New addresses are listed and published in full. */
  watch(state: AgentState): void {
    const before = this.#flowScope.owned;
    const owned = new Map(
      state.addresses.map((address) => [address.private, publicAddressOf(address, this.#parts.marks)]),
    );
    this.#flowScope = createFlowScope(owned, state.fabric, [{ address: state.probeSource, length: 32 }]);
    this.#follows = state;
    this.#watching = true;
    this.#firstState.resolve();
    this.#parts.connections?.watch(state);
    this.#drained = new Set(state.addresses.flatMap(({ address, watchDrain }) => (watchDrain ? [address] : [])));
    for (const address of this.#kept.watch(state)) this.#rounds.listSoon(address);
    for (const { address, layout = oneBucket } of state.addresses) this.#takeLayout(address, layout);
    this.#parts.sink.speakFor(this.#ownShards());
    for (const [own, { address, generation }] of owned) {
      const known = before.get(own);
      if (known?.generation !== generation) this.#opened.set(address, 0);
      if (known?.address === address) {
        // Connections that this instance has opened while the address was elsewhere are flows of it now.
        if (known.generation !== generation) this.#rounds.listSoon(address);
        continue;
      }
      const outdated = this.#shardsOf(address).filter((shard) => this.#outdated.has(shard));
      for (const shard of outdated) this.publishShard(shard, "the agent started");
      if (outdated.length < this.#shardsOf(address).length)
        this.#background(address, this.#publishAddress(own, address));
    }
    for (const [own, { address }] of before)
      if (this.#privateOf(address) === undefined)
        this.#background(address, this.#listings.endAll(address, state.discards?.includes(own) ? "cut" : "unknown"));
    this.#publishForwards();
  }

  /** Called when a drain finds no connection of the address. Flows that the table still has get a listing soon. */
  onEmpty(address: IpAddress): void {
    this.#comparer.onEmpty(address);
    if (this.#table.countOf(address) > 0) this.#rounds.listSoon(address);
  }

  /** Connections opened here since the address has had its current generation. */
  opened(address: IpAddress): number {
    return this.#opened.get(address) ?? 0;
  }

  get size(): number {
    return this.#table.size;
  }

  /** Whether {@link tick} has snapshots to publish. */
  get isBehind(): boolean {
    return this.#watching && this.#outdated.size > 0;
  }

  /** Connections opened here since the agent started. */
  get openedEver(): number {
    return this.#openedEver;
  }

  /** Of the regular comparisons with the kernel. */
  get comparisons(): ComparisonRounds["counts"] {
    return this.#rounds.counts;
  }

  /** How often connection events were lost. */
  get overflows(): number {
    return this.#overflows;
  }

  digestOf(shard: number): Digest {
    const { layouts } = this.#parts;
    const sum = new KeyDigest();
    for (const address of this.#table.addresses()) {
      const place = layouts.placeIn(shard, address);
      if (place.bucket !== undefined) sum.merge(this.#table.digestOf(address, (slot) => belongsTo(place, slot)));
    }
    return sum;
  }

  /** Mapped and floating ones. */
  get addresses(): readonly IpAddress[] {
    return [...[...this.#flowScope.owned.values()].map(({ address }) => address), ...this.#listedAddresses()];
  }

  untilWatching(signal: AbortSignal): Promise<void> {
    return abortable(this.#firstState.promise, signal);
  }

  /** Makes the table equal to the kernel's connections. Rejects if a listing fails. */
  async listAll(): Promise<void> {
    await this.#listMapped(() => true);
    await this.#refreshListed();
  }

  /** Gives a flow the beginning that it had in the agent's last run. Returns false if that connection has ended. */
  resume(key: FlowKey, beginning: Beginning): boolean {
    if (key.protocol === "tcp") this.#comparer.restoreWaiting(key, beginning.openedAtMs);
    const flow = this.#table.resume(key, beginning);
    if (flow !== undefined) this.#parts.sink.change(flow);
    return flow !== undefined;
  }

  /** The ends of the peer's packets as they arrive. The kernel finds the flow's entry by them, whoever has begun it. */
  wireEnds({ address, port, peer, peerPort }: FlowKey): Tuple {
    return {
      source: peer,
      sourcePort: peerPort,
      destination: this.#privateOf(address) ?? address,
      destinationPort: port,
    };
  }

  /** For a connection without a tracking entry, whose end no event shows. */
  expectCut(socket: SocketRecord): void {
    const key = observeSocket(socket, this.#flowScope)?.key;
    if (key === undefined) return;
    this.#table.expectEnd(key, "cut");
    this.#comparer.recheck(key);
  }

  /** What the kernel has for a TCP flow now. Undefined until the agent has a state. */
  lookUp(key: FlowKey): Lookup | undefined {
    return this.#watching ? this.#kernel.lookUp(key, this.known(key)) : undefined;
  }

  known(key: FlowKey): KnownFlow | undefined {
    return this.#table.known(key);
  }

  forgetReported(): void {
    this.#table.forgetReported();
  }

  /** `brief`: ends of connections whose beginning is not among the records. */
  onConnections(records: Iterable<ConntrackRecord>, brief?: EventBatch["brief"]): void {
    this.#intake.take(records, brief);
  }

  /** For `withoutSuperseded`. */
  readonly outlasts = (record: ConntrackRecord): boolean => this.#intake.outlasts(record);

  countOf(address: IpAddress): number {
    return this.#table.countOf(address);
  }

  flowsOf(address: IpAddress, protocol?: Protocol): Iterable<Flow> {
    return this.#table.flowsOf(address, protocol);
  }

  /** Takes the state of a kept UDP flow, which no event of the kernel reports. Returns whether that is news. */
  report(key: FlowKey, state: FlowState, end?: FlowEnd): boolean {
    if (end !== undefined) this.#table.expectEnd(key, end);
    const change = this.#changeOf(key, state);
    const before = this.#table.size;
    if (change !== undefined) this.#apply(change);
    return this.#table.size !== before;
  }

  #changeOf(key: FlowKey, state: FlowState): ObservedChange | undefined {
    const own = this.#privateOf(key.address);
    const generation = own && this.#flowScope.owned.get(own)?.generation;
    return generation === undefined ? undefined : { key, state, generation, forgotten: false };
  }

  /** Called when connection events were lost: lists all connections and publishes them in full. */
  onOverflow(cause: GapCause = "kernel-overflow"): void {
    this.#parts.connections?.miss(cause);
    this.#overflows++;
    this.publishAll("connection events were lost");
  }

  publishAll(reason: string): void {
    for (const shard of this.#ownShards()) this.publishShard(shard, reason);
  }

  /**
   * Call it regularly. It lists the UDP flows of the listed addresses, which no event reports, and their TCP flows as the
   * budget allows. Rejects if the listing fails.
   */
  pollListed(): Promise<void> {
    const { connections } = this.#parts;
    if (connections === undefined || !connections.hasEvents || connections.log.isOff) return this.#refreshListed();
    return this.#rounds.listIfDue(() => this.#refreshListed("regular")) ?? this.#refreshListed("udp");
  }

  async #refreshListed(kind: ListingKind = "all"): Promise<void> {
    if (this.#watching) await this.#listings.ofListed(kind);
  }

  /** Publishes a snapshot of one shard, because changes were lost or a tracker asks for it. */
  publishShard(shard: number, reason: string): void {
    this.#outdated.delete(shard);
    const busy = this.#publishing.has(shard);
    this.#publishing.set(shard, busy ? reason : undefined);
    if (busy) return;
    this.#parts.log.info({ shard, reason }, "publishing a snapshot");
    this.#retryLater([shard], this.#publishShard(shard));
  }

  /**
   * Lists the address's connections, then publishes a snapshot of its flows or only a barrier. Returns the stream
   * positions.
   */
  async mark(request: BarrierRequest): Promise<BarrierReport> {
    const { id, address, snapshot } = request;
    await this.#adoptLayout(address);
    const own = this.#privateOf(address);
    if (own !== undefined) await this.#listings.ofMapped(own, address);
    const { sink } = this.#parts;
    const flows = this.#table.countOf(address);
    const positions = await (snapshot
      ? sink.snapshot(address, this.#table.flowsOf(address))
      : sink.barrier(id, address));
    return { id, positions, flows };
  }

  /**
   * Takes over a bucket layout. While flows move, the previous layout stays in use until {@link mark} has informed the
   * shards that hold them.
   */
  #takeLayout(address: IpAddress, layout: Layout): void {
    const { layouts } = this.#parts;
    const { before, generation } = layout;
    layouts.take(address, before === undefined ? layout : { buckets: before, generation: generation - 1 });
    if (before === undefined) this.#moving.delete(address);
    else this.#moving.set(address, layout);
  }

  /**
   * Switches to the new layout of an unfinished bucket change. Every state with such a layout also requests a barrier.
   */
  async #adoptLayout(address: IpAddress): Promise<void> {
    const layout = this.#moving.get(address);
    if (layout === undefined || !isNewerLayout(layout, this.#parts.layouts.of(address))) return;
    await this.#parts.sink.adopt(address, layout);
    this.#parts.sink.speakFor(this.#ownShards());
    this.#publishForwards();
  }

  /** Starts the comparisons that are due, and publishes snapshots to shards that still need one. */
  tick(): void {
    this.#comparer.tick();
    const { connections } = this.#parts;
    // While the log recovers, all found flows are unreported, and would differ in each scan.
    const isFollowing = connections === undefined || (connections.hasEvents && connections.log.mode !== "recovering");
    this.#rounds.tick(this.#watching && isFollowing && this.addresses.length > 0);
    if (this.#watching)
      for (const shard of [...this.#outdated].slice(0, emptyShardsPerTick))
        this.publishShard(shard, "the agent started, or its last listing failed");
  }

  [Symbol.dispose](): void {
    this.#comparer[Symbol.dispose]();
  }

  async #listMapped(isWanted: (address: IpAddress) => boolean): Promise<void> {
    const wanted = [...this.#flowScope.owned].filter(([, { address }]) => isWanted(address));
    if (wanted.length > 0) await Promise.all(wanted.map(([own, { address }]) => this.#listings.ofMapped(own, address)));
  }

  async #publishAddress(own: IpAddress, address: IpAddress): Promise<void> {
    await this.#listings.ofMapped(own, address);
    await this.#parts.sink.snapshot(address, this.#table.flowsOf(address));
  }

  async #publishShard(shard: number): Promise<void> {
    try {
      await this.#listMapped((address) => this.#shardsOf(address).includes(shard));
      if (this.#listedAddresses().some((address) => this.#shardsOf(address).includes(shard)))
        await this.#refreshListed();
    } finally {
      const again = this.#publishing.get(shard);
      this.#publishing.delete(shard);
      if (again !== undefined) this.publishShard(shard, again);
    }
    const { sink } = this.#parts;
    const stored = sink.snapshotShard(shard, this.#flowsOfShard(shard));
    const forwards = this.#forwards.get(shard);
    if (forwards !== undefined) sink.forwards(shard, forwards);
    await stored;
  }

  *#flowsOfShard(shard: number): Generator<Flow> {
    for (const address of this.#table.addresses())
      if (this.#parts.layouts.placeIn(shard, address).bucket !== undefined) yield* this.#table.flowsOf(address);
  }

  #publishForwards(): void {
    const before = this.#forwards;
    this.#forwards = forwardsByShard(this.#follows, (address) => this.#shardsOf(address));
    for (const shard of new Set([...before.keys(), ...this.#forwards.keys()])) {
      const now = this.#forwards.get(shard) ?? [];
      if (JSON.stringify(before.get(shard) ?? []) !== JSON.stringify(now)) this.#parts.sink.forwards(shard, now);
    }
  }

  #apply(change: ObservedChange, record?: ConntrackRecord, isBrief = false): void {
    const { key, state, generation } = change;
    const { address } = key;
    const before = this.#table.countOf(address);
    const nowMs = record?.atMs ?? this.#parts.clock.nowMs();
    const applied = this.#table.apply(change, nowMs, record);
    if (applied.kind === "full") this.#onFull(address, 1);
    if (applied.kind !== "event" && !isBrief) return;
    const flow = applied.kind === "event" ? applied.flow : { key, state, generation, openedAtMs: nowMs };
    const opens = applied.kind !== "event" || this.#table.countOf(address) > before;
    if (opens) {
      this.#openedEver++;
      this.#opened.set(address, this.opened(address) + 1);
    }
    // The holder has learnt a flow of a draining source from its packets, and forgets it only if its end is published.
    const mayBeOnlyCounted = opens && !this.#drained.has(address);
    this.#parts.sink.change(mayBeOnlyCounted ? { ...flow, opens } : flow);
  }

  #publish(address: IpAddress, applied: Applied): void {
    if (applied.kind === "event") this.#parts.sink.change(applied.flow);
    else if (applied.kind === "full") this.#onFull(address, 1);
  }

  /** Never rejects. */
  async #relistMapped(address: IpAddress, isRegular: boolean): Promise<void> {
    const own = this.#privateOf(address);
    if (own === undefined) return;
    const work = this.#listings.ofMapped(own, address, isRegular ? "regular" : "all");
    this.#background(address, work);
    await work.catch(() => undefined);
  }

  #onFull(address: IpAddress, refused: number): void {
    this.#parts.connections?.log.refused({ address });
    this.#parts.log.error({ address, refused }, "the flow table is full: flows are not tracked");
  }

  #privateOf(address: IpAddress): IpAddress | undefined {
    return entryWith(this.#follows.addresses, "address", address)?.private;
  }

  #shardsOf(address: IpAddress): readonly number[] {
    return this.#parts.layouts.shardsOf(address);
  }

  #ownShards(): ReadonlySet<number> {
    return new Set(this.addresses.flatMap((address) => this.#shardsOf(address)));
  }

  /** If an address is mapped to this instance too, its flows are those of the mapping. */
  #listedAddresses(): readonly IpAddress[] {
    return this.#parts.listed?.addresses.filter((address) => this.#privateOf(address) === undefined) ?? [];
  }

  #background(address: IpAddress, work: Promise<unknown>): void {
    this.#retryLater(this.#shardsOf(address), work);
  }

  /**
   * After a failed listing flows may be missing in the table, and its digest can't show that. The shards get new
   * snapshots.
   */
  #retryLater(shards: readonly number[], work: Promise<unknown>): void {
    work.catch((error: unknown) => {
      this.#parts.log.error({ error, shards }, "could not list or publish flows: trying again");
      for (const shard of shards) this.#outdated.add(shard);
    });
  }
}
