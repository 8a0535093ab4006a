/**
 * One copy of one shard: follows the shard's messages, applies and stores them, and notifies waiting callers and
 * watchers.
 *
 * Invariants: the store holds exactly the result of the messages up to its position. After every connection to the
 * stream, the position is compared with the stream before further messages are read. A store that does not match the
 * stream's history is rebuilt.
 */
import { type Bus, BusError, type BusMessage, type StreamRange } from "../cluster/bus/bus.ts";
import { encodeResyncRequest } from "../cluster/bus/resync-request.ts";
import type { IpAddress } from "../core/flow/address.ts";
import { flowStreamName, flowSubject, resyncAllSubject, resyncSubject } from "../core/flow/events.ts";
import { abortable } from "../runtime/abortable.ts";
import type { Clock } from "../runtime/clock.ts";
import type { Logger } from "../runtime/log.ts";
import { everyPulse } from "../runtime/pulse.ts";
import { retry } from "../runtime/retry.ts";
import { fingerprintOf, judgeStore, type StoreVerdict } from "./continuity.ts";
import type { FlowChanges } from "./flow-changes.ts";
import type { FlowStore, StoredShard } from "./flow-store.ts";
import { applyMessage } from "./message.ts";
import { type Position, RecordFault } from "./record.ts";
import { StreamCheck } from "./stream-check.ts";
import { ShardTable } from "./table.ts";
import { Waiters } from "./waiters.ts";

export interface ReplicaOptions {
  readonly shard: number;
  readonly bus: Bus;
  readonly store: FlowStore;
  readonly clock: Clock;
  readonly log: Logger;
  /** How long a rebuilt shard waits for snapshots of instances that it does not know before it counts as complete. */
  readonly rebuildSettleMs: number;
  readonly onBatch: (batch: AppliedBatch) => void;
  /**
   * Called when the stored shard does not match the stream. Returns true if the store now holds another tracker's copy,
   * which then has to be loaded, and false if no tracker has one.
   */
  readonly refill?: (signal: AbortSignal) => Promise<boolean>;
}

export interface AppliedBatch {
  readonly shard: number;
  readonly messages: number;
  readonly changes: number;
  /** Invalid messages. */
  readonly skipped: number;
  readonly tookMs: number;
}

/** Receives every change of a shard, in order, as it is applied. */
export interface FlowFeed {
  changed(changes: FlowChanges, sequence: bigint): void;
  /** The shard is being rebuilt. Earlier changes are no longer valid. */
  reset(): void;
  /** This tracker no longer answers for the shard. No further changes follow. */
  moved(): void;
  /** The newest epoch changes the layout of these addresses, so their flows may belong to other shards. */
  layoutsChanged(addresses: ReadonlySet<IpAddress>): void;
}

export interface ReplicaStatus {
  readonly shard: number;
  readonly applied: bigint;
  readonly committed: bigint;
  /**
   * Messages of the stream that are not applied yet, as last reported by the stream. Undefined: the copy does not
   * follow the stream, or makes no progress.
   */
  readonly lag: number | undefined;
  readonly flows: number;
  readonly complete: boolean;
}

/** Messages in one batch of the database, at most. */
const batchMessagesMax = 256;
/** Messages of this total size are stored before more are applied. They take a few tens of milliseconds. */
const batchBytesMax = 262_144;
const namedSendersMax = 8;
const retryInitialMs = 100;
const retryMaxMs = 2_000;
/** Interval between two requests for the same snapshots. */
const resyncPaceMs = 2_000;

/** Stored in place of a message that was skipped. It is skipped again when the database is read. */
const nothing = new Uint8Array();

export class ShardReplica {
  readonly #options: ReplicaOptions;
  readonly #waiters = new Waiters();
  readonly #feeds = new Set<FlowFeed>();
  readonly #check: StreamCheck;
  /** Ends the present consumer. Undefined: there is none. */
  #consumer: AbortController | undefined;
  #table = new ShardTable();
  #position: Position | undefined;
  #rebuildingSinceMs: number | undefined;
  #lag: number | undefined;
  /** Whether a message has ever changed a flow of this copy. */
  #hasChanged = false;

  constructor(options: ReplicaOptions) {
    this.#options = options;
    this.#check = new StreamCheck({
      ...options,
      reached: (sequence, signal) => this.reached(sequence, signal),
      onStalled: () => {
        this.#lag = undefined;
        // NATS may put the next consumer on another server.
        this.#consumer?.abort(new BusError(`the copy of shard ${options.shard} makes no progress`));
      },
    });
  }

  get shard(): number {
    return this.#options.shard;
  }

  /** False: nothing of the shard is stored, and nothing was read from the stream yet. */
  get isStored(): boolean {
    return this.#position !== undefined;
  }

  /** Messages that are not applied yet; undefined if unknown. */
  get lag(): number | undefined {
    return this.#options.store.isOverdue ? undefined : this.#lag;
  }

  get table(): ShardTable {
    return this.#table;
  }

  /** No message that concerns this shard is known to be missing. */
  get complete(): boolean {
    return this.#position !== undefined && this.#rebuildingSinceMs === undefined && this.#table.whole;
  }

  /** Why the table may differ from the instances' kernels, as far as it concerns this owner; undefined if no reason is known. */
  whyBehind(owner?: string): string | undefined {
    const { bus, shard, store } = this.#options;
    const gaps = [...this.#table.brokenSenders()].filter((sender) => owner === undefined || sender === owner);
    if (store.isOverdue) return "waits for its disk";
    if (!bus.connected) return "has no connection to NATS";
    if (bus.isStalled === true) return "uses a NATS server that does not reach the majority of the NATS servers";
    if (this.#rebuildingSinceMs !== undefined) return `is rebuilding shard ${shard}`;
    if (this.#lag === undefined) return `has not caught up with the events of shard ${shard}`;
    if (this.#lag > batchMessagesMax) return `is ${this.#lag} messages behind in shard ${shard}`;
    if (this.#check.isUnanswered) return "gets no answer from NATS";
    if (gaps.length === 0) return undefined;
    return `has missed events of ${gaps.slice(0, namedSendersMax).join(", ")}, and waits for a snapshot`;
  }

  /** Compares the copy with the stream, so that {@link whyBehind} knows of a stall. Returns early if the signal aborts. */
  async confirm(signal: AbortSignal): Promise<void> {
    if (this.whyBehind() === undefined) await abortable(this.#check.run(), signal).catch(() => undefined);
  }

  status(): ReplicaStatus {
    return {
      shard: this.#options.shard,
      applied: this.#table.sequence,
      committed: this.#position?.sequence ?? 0n,
      lag: this.lag,
      flows: this.#table.size,
      complete: this.complete,
    };
  }

  /**
   * Resolves to true once the position is applied and stored, and to false if the signal aborts or the copy is released
   * before.
   */
  async reached(sequence: bigint, signal: AbortSignal): Promise<boolean> {
    if ((this.#position?.sequence ?? 0n) >= sequence) return true;
    return await this.#waiters.wait(sequence, signal);
  }

  /** Reports changes from now on. {@link table} holds everything before. */
  subscribe(feed: FlowFeed): Disposable {
    this.#feeds.add(feed);
    return { [Symbol.dispose]: () => void this.#feeds.delete(feed) };
  }

  /** Informs watchers that the newest epoch changes the layout of these addresses. */
  layoutsChanged(addresses: ReadonlySet<IpAddress>): void {
    for (const feed of [...this.#feeds]) feed.layoutsChanged(addresses);
  }

  /** Ends all waits and informs watchers, because this tracker no longer answers for the shard. */
  release(): void {
    for (const feed of [...this.#feeds]) feed.moved();
    this.#waiters.cancelAll();
  }

  /**
   * Loads the stored shard, which can then be queried even while the stream is unreachable. Call it again after a
   * database fault, because the table in memory may be ahead of the database.
   */
  async load(): Promise<void> {
    const { table, position } = await this.#read();
    this.#table = table;
    this.#position = position;
    this.#rebuildingSinceMs = position?.rebuilding ? this.#options.clock.monotonicMs() : undefined;
    for (const feed of [...this.#feeds]) feed.reset();
  }

  async #read(): Promise<StoredShard> {
    const { shard, store, log } = this.#options;
    try {
      return await store.load(shard);
    } catch (error) {
      if (!(error instanceof RecordFault)) throw error;
      log.error({ shard, error }, "the stored shard can't be read; it is deleted and rebuilt");
      await store.wipe(shard);
      return { table: new ShardTable(), position: undefined };
    }
  }

  /** Follows the stream until the signal aborts. Call {@link load} before. Throws only if the database fails. */
  async run(signal: AbortSignal): Promise<void> {
    using _asking = everyPulse(this.#options.clock, resyncPaceMs, () => {
      this.#askForSnapshots();
      this.#checkIfDue();
    });
    try {
      const end = await retry(() => this.#followUntilFault(signal), {
        signal,
        initialMs: retryInitialMs,
        maxMs: retryMaxMs,
        onError: (error) => {
          this.#lag = undefined;
          this.#options.log.warn({ shard: this.#options.shard, error }, "the event stream was interrupted; retrying");
        },
      });
      if (!signal.aborted) throw end;
    } catch (error) {
      if (!signal.aborted) throw error;
    } finally {
      this.#lag = undefined;
    }
  }

  /**
   * Throws errors of the bus, which a retry may solve, and returns all others. After a database fault a retry does not
   * help, because the table in memory is ahead of the database.
   */
  async #followUntilFault(signal: AbortSignal): Promise<unknown> {
    try {
      return await this.#follow(signal);
    } catch (error) {
      if (error instanceof BusError) throw error;
      return error;
    } finally {
      this.#consumer = undefined;
    }
  }

  async #follow(signal: AbortSignal): Promise<Error> {
    const { bus, shard } = this.#options;
    const stream = flowStreamName;
    const subject = flowSubject(shard);
    const range = await this.#compare(signal);
    const last = await bus.lastSequence(stream, subject, signal);
    this.#lag = last > this.#table.sequence ? undefined : 0;
    this.#consumer = new AbortController();
    this.#check.noteProgress();
    const stop = AbortSignal.any([signal, this.#consumer.signal]);
    const wanted = { stream, subject, identity: range.identity, signal: stop, batchMax: batchMessagesMax };
    const consume = (isIdle: boolean) => bus.consume({ ...wanted, from: this.#table.sequence + 1n, isIdle });
    let hasLostBus = false;
    using _status = bus.onStatus((connected) => {
      hasLostBus ||= !connected;
    });
    if (this.#isUnused)
      for await (const messages of consume(true)) {
        await this.#applyAll(messages);
        if (this.#hasChanged) break;
      }
    if (hasLostBus) throw new BusError(`the connection was lost while consuming ${subject}`);
    for await (const messages of consume(false)) await this.#applyAll(messages);
    return new Error("the bus ended consuming without a reason");
  }

  /** Most shards of a small cluster have no address, and never get a flow. */
  get #isUnused(): boolean {
    return this.#table.size === 0 && !this.#hasChanged;
  }

  #checkIfDue(): void {
    if (this.#consumer?.signal.aborted !== false) return;
    this.#check.runIfDue(!this.#isUnused || !this.#waiters.isEmpty || this.#lag === undefined);
  }

  /** Ensures that the stored shard matches the stream's history. */
  async #compare(signal: AbortSignal): Promise<StreamRange> {
    const { bus, refill } = this.#options;
    let range = await bus.streamRange(flowStreamName, signal);
    let verdict = await this.#judge(range, signal);
    if (verdict.kind === "rebuild" && (await refill?.(signal)) === true) {
      await this.load();
      // The copy may include messages that are newer than the range read above.
      range = await bus.streamRange(flowStreamName, signal);
      verdict = await this.#judge(range, signal);
    }
    if (verdict.kind === "rebuild") await this.#rebuild(range, verdict.reason);
    else if (this.#position === undefined) await this.#begin(false);
    return range;
  }

  async #judge(range: StreamRange, signal: AbortSignal): Promise<StoreVerdict> {
    const applied = this.#position?.sequence ?? 0n;
    const within = applied >= range.first && applied <= range.last;
    const message = within ? await this.#options.bus.messageAt(flowStreamName, applied, signal) : undefined;
    return judgeStore(this.#position, range, message?.data);
  }

  /** Clears the shard except for the names of its senders, and starts to request snapshots from all instances. */
  async #rebuild(range: StreamRange, reason: string): Promise<void> {
    const { shard, store, log, clock } = this.#options;
    log.warn({ shard, reason }, "the shard is being rebuilt");
    const senders = [...this.#table.senders()].map(({ instance }) => instance);
    this.#table = new ShardTable(range.first - 1n);
    for (const instance of senders) this.#table.awaitSnapshotOf(instance);
    await store.wipe(shard);
    this.#rebuildingSinceMs = clock.monotonicMs();
    await this.#begin(true);
    for (const feed of [...this.#feeds]) feed.reset();
  }

  async #applyAll(messages: readonly BusMessage[]): Promise<void> {
    const { clock, shard, onBatch } = this.#options;
    let startMs = clock.monotonicMs();
    let batch = { messages: 0, changes: 0, skipped: 0 };
    let applied: BusMessage[] = [];
    let bytes = 0;
    for (const [index, message] of messages.entries()) {
      const changes = this.#apply(message);
      batch = {
        messages: batch.messages + 1,
        changes: batch.changes + (changes ?? 0),
        skipped: batch.skipped + (changes === undefined ? 1 : 0),
      };
      applied.push(message.fault === undefined ? message : { ...message, data: nothing });
      bytes += message.data.length;
      if (index < messages.length - 1 && bytes < batchBytesMax) continue;
      await this.#commit(applied, fingerprintOf(message.data));
      this.#lag = message.pending;
      onBatch({ shard, ...batch, tookMs: clock.monotonicMs() - startMs });
      startMs = clock.monotonicMs();
      batch = { messages: 0, changes: 0, skipped: 0 };
      applied = [];
      bytes = 0;
    }
  }

  /** Returns the number of changed flows, or undefined if the message is invalid. */
  #apply({ sequence, data, fault }: BusMessage): number | undefined {
    const { shard, log } = this.#options;
    if (fault !== undefined) {
      this.#table.skip(sequence);
      log.error({ shard, sequence: String(sequence), reason: fault }, "skipped a message of the event stream");
      return undefined;
    }
    const applied = applyMessage(this.#table, shard, sequence, data);
    if (applied.kind === "skipped") {
      const { reason } = applied;
      log.error({ shard, sequence: String(sequence), reason }, "skipped an invalid message of the event stream");
      return undefined;
    }
    if (applied.kind === "dropped") return 0;
    const { instance, resync, changes } = applied;
    if (resync !== undefined) log.warn({ shard, instance, reason: resync }, "a snapshot is needed");
    if (changes.length > 0) for (const feed of [...this.#feeds]) feed.changed(changes, sequence);
    this.#hasChanged ||= changes.length > 0;
    return changes.length;
  }

  async #commit(messages: readonly BusMessage[], fingerprint: Uint8Array): Promise<void> {
    const { store, shard } = this.#options;
    const rebuilding = this.#rebuildingSinceMs !== undefined;
    const position = { sequence: this.#table.sequence, fingerprint, rebuilding };
    const isDue = await store.commit(shard, this.#table, messages, position);
    this.#reach(position);
    if (isDue) await store.checkpoint(shard, this.#table, position);
  }

  /** Stores the initial table of a new or rebuilt shard. */
  async #begin(rebuilding: boolean): Promise<void> {
    const position = { sequence: this.#table.sequence, fingerprint: new Uint8Array(), rebuilding };
    await this.#options.store.checkpoint(this.#options.shard, this.#table, position);
    this.#reach(position);
  }

  #reach(position: Position): void {
    this.#position = position;
    this.#check.noteProgress();
    this.#waiters.reach(position.sequence);
  }

  #askForSnapshots(): void {
    const { bus, shard, clock, rebuildSettleMs } = this.#options;
    // Messages that are not applied yet may contain the snapshots.
    if (this.lag !== 0) return;
    if (this.#rebuildingSinceMs !== undefined) {
      bus.announce(resyncAllSubject, encodeResyncRequest({ shard, reason: "the tracker is rebuilding the shard" }));
      // The next batch clears the stored flag. A restart before that only repeats the requests.
      if (clock.monotonicMs() >= this.#rebuildingSinceMs + rebuildSettleMs) this.#rebuildingSinceMs = undefined;
    }
    for (const instance of this.#table.brokenSenders())
      bus.announce(resyncSubject(instance), encodeResyncRequest({ shard, reason: "messages are missing" }));
  }
}
