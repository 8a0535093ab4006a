/**
 * Epochs in the JetStream bucket `baton`.
 *
 * Works around faults of old servers (nats-server issue 4320 and others). Decisions are made only by creating numbers
 * that were never used, and never by a plain read. If the store loses an epoch that it had acknowledged, a process that
 * has read the epoch stores it again, if it may write.
 */
import { randomBytes } from "node:crypto";
import type { Assignment } from "../../core/placement/assignment.ts";
import type { EpochHistory } from "../../core/placement/epoch-log.ts";
import { abortable } from "../../runtime/abortable.ts";
import type { Logger } from "../../runtime/log.ts";
import { sleep } from "../../runtime/retry.ts";
import { EpochMirror, type EpochMirrorOptions } from "./epoch-mirror.ts";
import { decodeEpoch, encodeEpoch, epochKey, epochKeys, epochOfKey } from "./epoch-record.ts";
import type { KvBucket } from "./kv.ts";
import type { NatsBus } from "./nats.ts";
import { NatsKvBucket } from "./nats-kv.ts";

export interface KvEpochLogOptions extends EpochMirrorOptions {
  readonly bus: NatsBus;
  /** Number of replicas, for processes that create the bucket. Without it, another process must create the bucket. */
  readonly replicas?: number;
  /** Epoch to create if the cluster has none. Without it, another process must create the first epoch. */
  readonly first?: Assignment;
  /** True in the agents and trackers of a secure cluster: NATS refuses their writes. A coordinator stores their lost epoch. */
  readonly isReadOnly?: boolean;
  readonly log: Logger;
}

/** Number of records that are kept. Older ones are removed, and their numbers are never used again. */
const epochsKept = 1_000n;
/** Pause before the store is read again; a random part of up to the same length is added. */
const retryMs = 250;
const writerBytes = 8;

export class KvEpochLog implements EpochHistory {
  readonly #options: KvEpochLogOptions;
  readonly #mirror: EpochMirror;
  readonly #writer = randomBytes(writerBytes).toString("hex");
  /** Resolves when all stored records have been read. Before that, the number of a removed record would look unused. */
  readonly #bucket = Promise.withResolvers<KvBucket>();

  /** Reads and stores nothing before {@link run}. */
  constructor(options: KvEpochLogOptions) {
    this.#options = options;
    this.#mirror = new EpochMirror(options);
  }

  get current(): Assignment | undefined {
    return this.#mirror.current;
  }

  get earlier(): readonly Assignment[] {
    return this.#mirror.earlier;
  }

  changes(signal: AbortSignal): AsyncGenerator<Assignment> {
    return this.#mirror.changes(signal);
  }

  async create(next: Assignment, signal: AbortSignal): Promise<"created" | "taken"> {
    for (let { epoch } = next; ; epoch = this.#mirror.highest + 1n) {
      const bucket = await abortable(this.#bucket.promise, signal);
      // The store would accept a number whose record was removed long ago. It would also accept a later number, after
      // skipping invalid records. Both would undo what other processes have decided since.
      if (next.epoch <= (this.current?.epoch ?? 0n)) return "taken";
      const { kind } = await bucket.create(epochKey(epoch), this.#encode({ ...next, epoch }), signal);
      await this.#mirror.until(() => this.#mirror.highest >= epoch, signal);
      if (kind === "created") {
        if (epoch > epochsKept) await bucket.remove([epochKey(epoch - epochsKept)], signal);
        return "created";
      }
      if (!this.#mirror.isMalformed(epoch)) return "taken";
    }
  }

  /** Throws if the record could not be decoded: it would use up a number without any effect. */
  #encode(next: Assignment): Uint8Array {
    const data = encodeEpoch(next, this.#writer);
    const decoded = decodeEpoch(next.epoch, data, this.#options.shards);
    if (!decoded.ok) throw new RangeError(`invalid epoch record: ${decoded.error}`);
    return data;
  }

  /** Follows the store until the signal aborts. Reads all records again after each reconnect. */
  async run(signal: AbortSignal): Promise<void> {
    const { bus, log } = this.#options;
    let known = "";
    while (!signal.aborted) {
      const lost = new AbortController();
      using _status = bus.onStatus((connected) => !connected && lost.abort());
      try {
        await this.#follow(AbortSignal.any([signal, lost.signal]));
      } catch (error) {
        // The same fault may last for hours, so it is logged once.
        if (!signal.aborted && !lost.signal.aborted && String(error) !== known)
          log.warn({ error }, "could not read the epochs from NATS; trying again");
        known = String(error);
      }
      await sleep(retryMs * (1 + Math.random()), signal).catch(() => undefined);
    }
  }

  async #follow(stop: AbortSignal): Promise<void> {
    const { bus, replicas } = this.#options;
    const connection = await bus.connection(stop);
    const bucket = await (replicas === undefined
      ? NatsKvBucket.bind(connection)
      : NatsKvBucket.open(connection, replicas));
    let stored = 0n;
    const watch = new AbortController();
    let completing: Promise<void> | undefined;
    const onComplete = (): void => {
      this.#bucket.resolve(bucket);
      completing = this.#complete(bucket, stored, stop).catch(() => watch.abort());
    };
    await bucket.watch(
      ({ key, value }) => {
        if (value === undefined) return;
        this.#mirror.apply(key, value);
        const epoch = epochOfKey(key) ?? 0n;
        if (epoch > stored) stored = epoch;
      },
      onComplete,
      AbortSignal.any([stop, watch.signal]),
      epochKeys,
    );
    await completing;
  }

  /** Creates the cluster's first epoch if there is none, or restores the newest known epoch if the store lost it. */
  async #complete(bucket: KvBucket, stored: bigint, signal: AbortSignal): Promise<void> {
    const { first, isReadOnly } = this.#options;
    const newest = this.current ?? (first && { ...first, epoch: stored + 1n });
    if (isReadOnly || newest === undefined || stored >= newest.epoch) return;
    await bucket.create(epochKey(newest.epoch), encodeEpoch(newest, this.#writer), signal);
  }
}
