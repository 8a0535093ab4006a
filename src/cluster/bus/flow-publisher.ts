/**
 * Publishes an instance's flow changes to the event stream, without blocking the caller.
 *
 * Shards are independent of each other, and send-window.ts keeps the messages of each in order. Changes are collected
 * for a window that grows with the cluster's message rate, and while earlier messages are in flight. Only full messages
 * and the pages of a snapshot don't wait for those. While the bus is unreachable, changes are buffered up to a limit.
 * Beyond it they are dropped, and the publisher requests a snapshot to replace them.
 */

import type { IpAddress } from "../../core/flow/address.ts";
import { type Forward, flowSubject, resyncAllSubject, resyncSubject } from "../../core/flow/events.ts";
import type { Flow, FlowRow } from "../../core/flow/flow.ts";
import { directed } from "../../core/flow/flow.ts";
import { defaultFlushLimits, type FlushLimits, FlushWindow } from "../../core/flow/flush-window.ts";
import type { Digest } from "../../core/flow/key-digest.ts";
import { type Layout, oldShardsOf, placeOf, shardsUnder } from "../../core/flow/layout.ts";
import { Layouts } from "../../core/flow/layouts.ts";
import {
  type ChangeOutcome,
  type FlowChange,
  FlowSequencer,
  type Ordered,
  type Taken,
  type Ticket,
} from "../../core/flow/sequencer.ts";
import type { ShardPosition } from "../../core/node/state.ts";
import { abortable } from "../../runtime/abortable.ts";
import { encodeFlowEventBatch } from "../rpc/codec/flow-event-codec.ts";
import { type Bus, BusError } from "./bus.ts";
import { decodeResyncRequest } from "./resync-request.ts";
import { type Sendable, SendWindow } from "./send-window.ts";

export interface FlowPublisherOptions {
  readonly bus: Bus;
  readonly instance: string;
  readonly shards: number;
  /** Layouts of the instance's addresses. By default each address has one bucket. */
  readonly layouts?: Layouts;
  /** Identifies one run of the agent: 16 random bytes. */
  readonly boot: Uint8Array;
  readonly flush?: FlushLimits;
  readonly bufferedMax?: number;
  /** No message is sent before this promise resolves. */
  readonly hold?: () => Promise<void> | undefined;
  /** A message with the end of a flow also waits for this. */
  readonly beforeEnds?: () => Promise<void>;
  /** Returns the digest of all flows of the shard, including the last change passed to this publisher. */
  readonly digestOf?: (shard: number) => Digest;
  readonly tickMs?: number;
  /** Called when changes of the shard were lost or a tracker requests its flows: call `snapshotShard`. */
  readonly onSnapshotNeeded: (shard: number, reason: string) => void;
  /** Called when a message could not be stored. The publisher tries again. */
  readonly onError: (error: unknown) => void;
  /** Called with the reason when a request for a snapshot can't be read. The request is ignored. */
  readonly onMalformed?: (reason: string) => void;
}

/** Interval of ticks in a shard that has no other messages, see {@link FlowPublisher.speakFor}. */
const defaultTickMs = 10_000;
/** Number of ticks between two digests. */
const ticksPerDigest = 3;
/** Maximum number of buffered changes; they use about 40 MB. */
export const defaultBufferedMax = 200_000;
/** Maximum number of rows in a message: about 60 kB, where NATS accepts 1 MB. */
const rowsMax = 2_000;
/** Maximum number of rows in a page of a snapshot. Reading and encoding a page takes a few milliseconds. */
const pageRowsMax = 500;
/** How long counts of brief flows wait for a change with which they can share a message. */
const countsWaitMs = 1_000;
/** With this much in flight, each shard sends one message at a time. More would delay the answers on a slow link. */
const inFlightBytesMax = 256 * 1024;
/** After this time without an acknowledgement, the publisher reports a trouble. */
const stalledMs = 5_000;
/** How long closing waits until the buffered changes are published. */
const closeTimeoutMs = 1_000;
/** Minimum time between two requests for a snapshot of the same shard. */
const snapshotPaceMs = 1_000;

export class FlowPublisher implements AsyncDisposable {
  readonly #options: FlowPublisherOptions;
  readonly #layouts: Layouts;
  readonly #sequencer: FlowSequencer;
  readonly #boot: string;
  readonly #closed = new AbortController();
  readonly #window: FlushWindow;
  /** Timers of the shards whose changes are being collected. */
  readonly #timers = new Map<number, NodeJS.Timeout>();
  /** Those of them that have only counts of brief flows. No tracker waits for these, so they get a longer window. */
  readonly #onlyCounts = new Set<number>();
  /** Shards whose window has ended while one of their messages is in flight, and since when their changes are merged. */
  readonly #due = new Map<number, number>();
  readonly #ticking: NodeJS.Timeout;
  #activeShards: ReadonlySet<number> = new Set();
  /** Shards for which a message was stored since the last tick. */
  readonly #published = new Set<number>();
  #ticks = 0;
  #messages = 0;
  #dropped = 0;
  #snapshotFlows = 0;
  #inFlightBytes = 0;
  readonly #pumps = new Map<number, { readonly window: SendWindow; readonly done: Promise<void> }>();
  readonly #waiting = new Map<Ticket, PromiseWithResolvers<bigint>>();
  /** Shards whose snapshot was requested within {@link snapshotPaceMs}. `again` is the reason of a later request. */
  readonly #asked = new Map<number, { readonly timer: NodeJS.Timeout; again?: string }>();
  readonly #subscriptions = new DisposableStack();

  constructor(options: FlowPublisherOptions) {
    this.#options = options;
    this.#boot = Buffer.from(options.boot).toString("hex");
    const {
      instance,
      shards,
      layouts = new Layouts(shards),
      bus,
      bufferedMax = defaultBufferedMax,
      flush = defaultFlushLimits,
    } = options;
    this.#layouts = layouts;
    const coalesce = flush.windowMaxMs > 0;
    this.#window = new FlushWindow(flush);
    const limits = { rowsMax, pageRowsMax, bufferedMax, coalesce };
    this.#sequencer = new FlowSequencer({ instance, boot: this.#boot, layouts, ...limits });
    this.#ticking = setInterval(() => this.#tick(), options.tickMs ?? defaultTickMs);
    for (const subject of [resyncSubject(instance), resyncAllSubject])
      this.#subscriptions.use(bus.listen(subject, (data) => this.#receiveResync(data)));
    this.#subscriptions.use(bus.onStatus((connected) => connected && this.#askForLost()));
  }

  /** How long changes are currently collected. */
  get windowMs(): number {
    return this.#window.windowMs;
  }

  /** Message rate of the whole cluster, estimated from the stream sequences of this instance's messages. */
  get clusterMessagesPerSecond(): number {
    return this.#window.messagesPerSecond;
  }

  /** Messages stored since the start. */
  get messages(): number {
    return this.#messages;
  }

  /** Changes refused since the start because the buffer was full, without those that were discarded from it. */
  get dropped(): number {
    return this.#dropped;
  }

  /** Flows in the pages of snapshots that were stored since the start. */
  get snapshotFlows(): number {
    return this.#snapshotFlows;
  }

  /** Present while messages have waited for so long that the trackers' table is out of date. */
  get trouble(): string | undefined {
    const isStalled = [...this.#pumps.values()].some(({ window }) => window.waitedMs >= stalledMs);
    return isStalled ? `NATS has not stored this agent's flow events for more than ${stalledMs / 1_000} s` : undefined;
  }

  /** Changes that wait to be published. */
  get buffered(): number {
    return this.#sequencer.buffered;
  }

  /**
   * Publishes ticks and digests for these shards. Ticks keep their positions within the stream's retention, and digests
   * let trackers detect differences.
   */
  speakFor(shards: ReadonlySet<number>): void {
    this.#activeShards = shards;
  }

  /** Sets for which owners and addresses this instance forwards flows in the shard. Replaces the previous list. */
  forwards(shard: number, forwards: readonly Forward[]): void {
    this.#sequencer.forwards(shard, forwards);
    this.#pump(shard);
  }

  /** Never waits. Returns "overflow" if the change was dropped; `onSnapshotNeeded` follows once the bus is back. */
  change(change: FlowChange): ChangeOutcome {
    const shard = this.#layouts.shardOf(change.key);
    this.#limitWindow(shard);
    const outcome = this.#sequencer.change(shard, change);
    if (outcome === "overflow") this.#dropped++;
    if (outcome === "full") this.#pump(shard);
    else if (outcome === "buffered") this.#flushLater(shard, change.opens === true && change.state === "closed");
    else this.#replaceLost(shard, "were dropped because the buffer is full");
    return outcome;
  }

  /**
   * Publishes a snapshot that replaces everything known of the address. `flows` must be all of its flows. They are
   * iterated once for each shard of the address while the snapshot is sent, and may change meanwhile if {@link change}
   * is called for each change. While flows move between shards, the old shards are then released from the flows that
   * have moved. Resolves when everything is stored.
   */
  async snapshot(address: IpAddress, flows: Iterable<Flow>, signal?: AbortSignal): Promise<ShardPosition[]> {
    const { shards } = this.#options;
    const layout = this.#layouts.of(address);
    const publish = (shard: number): Promise<ShardPosition> => {
      const rows = rowsOf(flows, (flow) => flow.key.address === address);
      return this.#order(shard, this.#sequencer.snapshot(shard, [address], rows), signal);
    };
    const stored = await Promise.all(shardsUnder(address, layout.buckets, shards).map(publish));
    this.#layouts.toldAll(address, layout.generation);
    const released = await this.#publishPlaces(address, layout, true, signal);
    // If a shard has several positions, the last one is the highest.
    return [...new Map([...stored, ...released].map((position) => [position.shard, position])).values()];
  }

  /** Publishes a snapshot that replaces all flows of this instance in the shard; otherwise like {@link snapshot}. */
  async snapshotShard(shard: number, flows: Iterable<Flow>, signal?: AbortSignal): Promise<ShardPosition[]> {
    return [await this.#order(shard, this.#sequencer.snapshot(shard, [], rowsOf(flows)), signal)];
  }

  /**
   * Applies a new layout. Before any change is published in a new shard, the old shards are told which flows still
   * belong to them, so that no tracker reports a moved flow as absent. Changes use the new layout once this call has
   * resolved.
   */
  async adopt(address: IpAddress, layout: Layout, signal?: AbortSignal): Promise<void> {
    await this.#publishPlaces(address, layout, false, signal);
    this.#layouts.take(address, layout);
  }

  /**
   * Publishes a barrier in each shard of the address. A tracker that has applied the returned positions has applied
   * every change of the address before this call.
   */
  async barrier(id: string, address: IpAddress, signal?: AbortSignal): Promise<ShardPosition[]> {
    const shards = this.#layouts.shardsOf(address);
    return await Promise.all(shards.map((shard) => this.#order(shard, this.#sequencer.barrier(shard, id), signal)));
  }

  async close(): Promise<void> {
    await this[Symbol.asyncDispose]();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#closed.signal.aborted) return;
    this.#subscriptions.dispose();
    clearInterval(this.#ticking);
    for (const timer of this.#timers.values()) clearTimeout(timer);
    for (const { timer } of this.#asked.values()) clearTimeout(timer);
    for (const shard of this.#sequencer.busyShards()) {
      this.#sequencer.seal(shard);
      this.#pump(shard);
    }
    const timer = setTimeout(() => this.#closed.abort(new BusError("the publisher is closed")), closeTimeoutMs);
    await Promise.all([...this.#pumps.values()].map(({ done }) => done));
    clearTimeout(timer);
    this.#closed.abort(new BusError("the publisher is closed"));
    for (const waiting of this.#waiting.values()) waiting.reject(this.#closed.signal.reason);
  }

  async #publishPlaces(address: IpAddress, layout: Layout, released: boolean, signal?: AbortSignal) {
    const { shards } = this.#options;
    const publish = (shard: number): Promise<ShardPosition> => {
      const place = placeOf(address, layout, shard, shards);
      return this.#order(shard, this.#sequencer.places(shard, [place], released), signal);
    };
    return await Promise.all(oldShardsOf(address, layout, shards).map(publish));
  }

  async #order(shard: number, ordered: Ordered, signal?: AbortSignal): Promise<ShardPosition> {
    this.#closed.signal.throwIfAborted();
    if (ordered.kind === "snapshot-needed")
      throw new BusError(`changes of shard ${shard} were lost; it needs a snapshot of the whole shard first`);
    if (ordered.kind === "too-many")
      throw new BusError(`too many snapshots and barriers of shard ${shard} are waiting`);
    const waiting = Promise.withResolvers<bigint>();
    this.#waiting.set(ordered.ticket, waiting);
    this.#pump(shard);
    const abort = (): void => waiting.reject(signal?.reason);
    if (signal?.aborted) abort();
    signal?.addEventListener("abort", abort, { once: true });
    try {
      return { shard, sequence: await waiting.promise };
    } finally {
      signal?.removeEventListener("abort", abort);
      this.#waiting.delete(ordered.ticket);
    }
  }

  /** A message stays in flight while the bus is down. A flow that outlasts the longest window must be published all the same. */
  #limitWindow(shard: number): void {
    const beganMs = this.#due.get(shard);
    if (beganMs === undefined) return;
    const nowMs = performance.now();
    if (nowMs - beganMs < (this.#options.flush ?? defaultFlushLimits).windowMaxMs) return;
    this.#sequencer.keepChanges(shard);
    this.#due.set(shard, nowMs);
  }

  #flushLater(shard: number, isCount: boolean): void {
    if (!isCount && this.#onlyCounts.delete(shard)) clearTimeout(this.#timers.get(shard));
    else if (this.#timers.has(shard) || this.#due.has(shard)) return;
    const { windowMaxMs } = this.#options.flush ?? defaultFlushLimits;
    const beganMs = performance.now();
    const flush = (): void => {
      this.#timers.delete(shard);
      this.#onlyCounts.delete(shard);
      this.#due.set(shard, beganMs);
      this.#pump(shard);
    };
    const { windowMs } = this.#window;
    if (isCount) this.#onlyCounts.add(shard);
    this.#timers.set(
      shard,
      setTimeout(flush, isCount ? Math.max(windowMs, Math.min(countsWaitMs, windowMaxMs)) : windowMs),
    );
  }

  #tick(): void {
    const compares = ++this.#ticks % ticksPerDigest === 0;
    for (const shard of this.#activeShards) {
      const digest = compares ? this.#options.digestOf?.(shard) : undefined;
      if (digest !== undefined) this.#sequencer.digest(shard, digest);
      if (!this.#published.has(shard) && !this.#pumps.has(shard)) this.#sequencer.tick(shard);
      this.#pump(shard);
    }
    this.#published.clear();
  }

  #pump(shard: number): void {
    if (this.#pumps.has(shard) || this.#closed.signal.aborted) return;
    const first = this.#next(shard);
    if (first === undefined) return;
    const { bus, onError } = this.#options;
    const { signal } = this.#closed;
    const window = new SendWindow(first, {
      take: (isIdle) => (isIdle ? this.#next(shard) : this.#sequencer.take(shard)),
      prepare: (taken) => this.#prepare(taken),
      hasRoom: () => bus.connected && this.#inFlightBytes < inFlightBytesMax,
      onFlight: (bytes) => {
        this.#inFlightBytes += bytes;
      },
      onStored: (taken, position) => this.#stored(taken, position),
      onLost: (unsent) => {
        this.#sequencer.lose(shard);
        this.#replaceLost(shard, "were lost because NATS stored them out of order", unsent?.ticket);
      },
      onEnd: () => this.#pumps.delete(shard),
      onError,
      signal,
    });
    const done = window.run().catch((error: unknown) => {
      if (!signal.aborted) throw error;
    });
    this.#pumps.set(shard, { window, done });
  }

  #stored({ batch: { shard, body }, ticket }: Taken, position: bigint): void {
    this.#messages++;
    if (body.kind === "snapshot-page") this.#snapshotFlows += body.rows.length;
    this.#published.add(shard);
    this.#window.stored(position, performance.now());
    if (ticket !== undefined) this.#waiting.get(ticket)?.resolve(position);
  }

  #next(shard: number): Taken | undefined {
    const taken = this.#sequencer.take(shard);
    if (taken !== undefined || !this.#due.delete(shard)) return taken;
    this.#sequencer.seal(shard);
    return this.#sequencer.take(shard);
  }

  async #prepare({ batch }: Taken): Promise<Sendable> {
    const { signal } = this.#closed;
    const hold = this.#options.hold?.();
    if (hold !== undefined) await abortable(hold, signal);
    const { body } = batch;
    if (body.kind === "changes" && body.rows.some(({ state }) => state === "closed"))
      await this.#options.beforeEnds?.();
    const data = encodeFlowEventBatch(batch);
    const messageId = `${batch.instance} ${this.#boot} ${batch.shard} ${batch.sequence}`;
    const publish = (): Promise<bigint> =>
      this.#options.bus.publish(flowSubject(batch.shard), data, { messageId, signal });
    return { bytes: data.length, publish };
  }

  /** `unsent`: the ticket of a message that was taken and is dropped too. */
  #replaceLost(shard: number, fate: string, unsent?: Ticket): void {
    for (const ticket of [...this.#sequencer.takeDropped(), ...(unsent === undefined ? [] : [unsent])])
      this.#waiting.get(ticket)?.reject(new BusError(`changes of shard ${shard} ${fate}`));
    this.#askForSnapshot(shard, `changes ${fate}`);
  }

  #receiveResync(data: Uint8Array): void {
    const request = decodeResyncRequest(data, this.#options.shards);
    if (request.ok) this.#askForSnapshot(request.value.shard, `a tracker requested it: ${request.value.reason}`);
    else this.#options.onMalformed?.(request.error);
  }

  #askForLost(): void {
    for (const shard of this.#sequencer.lostShards())
      this.#askForSnapshot(shard, "changes were lost while the bus was unreachable");
  }

  /** Requests a snapshot at once, or at the end of {@link snapshotPaceMs} if one was requested within that time. */
  #askForSnapshot(shard: number, reason: string): void {
    if (!this.#options.bus.connected || this.#closed.signal.aborted) return;
    const asked = this.#asked.get(shard);
    if (asked !== undefined) {
      asked.again = reason;
      return;
    }
    const timer = setTimeout(() => {
      const again = this.#asked.get(shard)?.again;
      this.#asked.delete(shard);
      if (again !== undefined) this.#askForSnapshot(shard, again);
    }, snapshotPaceMs);
    this.#asked.set(shard, { timer });
    this.#options.onSnapshotNeeded(shard, reason);
  }
}

/** Live flows as rows. Rows omit the owner, because the message names its sender. */
function* rowsOf(flows: Iterable<Flow>, wanted: (flow: Flow) => boolean = () => true): Generator<FlowRow> {
  for (const flow of flows) {
    if (flow.state === "closed" || !wanted(flow)) continue;
    const { key, state, openedAtMs, generation, direction } = flow;
    yield directed<FlowRow>({ key, state, openedAtMs, generation }, direction);
  }
}
