/**
 * Keeps the access records of this coordinator equal to those in NATS, and creates new ones. Known records that the store
 * has lost are stored again, and obsolete ones are removed.
 */

import type { KvBucket } from "../../cluster/bus/kv.ts";
import { accept, type Result, refuse } from "../../core/api/result.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { isAbort } from "../../runtime/retry.ts";
import { type AccessRecords, newGossipKey } from "./records.ts";

export interface AccessStoreOptions {
  readonly records: AccessRecords;
  readonly openBucket: (signal: AbortSignal) => Promise<KvBucket>;
  /** Applies the records on this host. Called after every change, and regularly. Never rejects. */
  readonly apply: () => Promise<void>;
  readonly clock: Clock;
  readonly log: Logger;
}

export const accessBucketName = "baton_access";
/** Certificates expire without a record. */
export const expiryCheckMs = 60_000;
const storeTimeoutMs = 5_000;
const retryMs = 500;
/** Records that are removed at one check. */
const removedAtOnceMax = 256;

export const notRead = refuse("STORE_UNAVAILABLE", "this coordinator has not read the store; try again");
const storeUnavailable = refuse("STORE_UNAVAILABLE", "NATS is not reachable; nothing was changed; try again");

export class AccessStore {
  readonly #options: AccessStoreOptions;
  #bucket = Promise.withResolvers<KvBucket>();
  #isRead = false;

  constructor(options: AccessStoreOptions) {
    this.#options = options;
  }

  /** Whether the records include all that the store has. */
  get isRead(): boolean {
    return this.#isRead;
  }

  /** Follows the store until the signal aborts. */
  async run(signal: AbortSignal): Promise<void> {
    const { openBucket, clock, log } = this.#options;
    while (!signal.aborted) {
      try {
        await this.#follow(await openBucket(signal), signal);
      } catch (error) {
        if (!isAbort(error, signal)) log.warn({ error }, "could not read the access records from NATS; trying again");
      }
      await clock.sleep(retryMs, signal).catch(() => undefined);
    }
  }

  /** Resolves when the record is stored, and applied on this host. */
  async create(key: string, record: object): Promise<Result<"created" | "taken">> {
    const { records, apply, clock } = this.#options;
    const bucket = await this.#opened();
    if (bucket === undefined) return storeUnavailable;
    const text = JSON.stringify(record);
    try {
      const { kind } = await bucket.create(key, Buffer.from(text), clock.timeout(storeTimeoutMs));
      if (kind === "created") {
        records.add(key, text);
        await apply();
      }
      return accept(kind);
    } catch {
      return storeUnavailable;
    }
  }

  async #follow(bucket: KvBucket, signal: AbortSignal): Promise<void> {
    const { records, apply, clock, log } = this.#options;
    /** The first reading counts as a whole. A part of it could show a rotation that has ended as one under way. */
    const stored = new Map<string, string>();
    const lost = new AbortController();
    const stop = AbortSignal.any([signal, lost.signal]);
    let isComplete = false;
    const add = (key: string, text: string): boolean => {
      const isAdded = records.add(key, text);
      if (!isAdded) log.error({ key }, "skipped an access record that can't be read");
      return isAdded;
    };
    const complete = async (): Promise<void> => {
      isComplete = true;
      for (const [key, text] of stored) add(key, text);
      // Another coordinator has removed these.
      for (const key of records.obsolete(clock.nowMs())) if (!stored.has(key)) records.remove(key);
      const missing = Object.entries(records.entries()).filter(([key]) => !stored.has(key));
      stored.clear();
      for (const [key, text] of missing) await bucket.create(key, Buffer.from(text), stop);
      if (records.all("gossip").length === 0) await this.#addKey("gossip.1", bucket, stop);
      if (!records.has("seal.1")) await this.#addKey("seal.1", bucket, stop);
      this.#bucket.resolve(bucket);
      this.#isRead = true;
      await apply();
    };
    using _expiry = clock.every(expiryCheckMs, () => {
      void apply();
      void this.#removeObsolete(bucket, stop);
    });
    try {
      await bucket.watch(
        ({ key, value }) => {
          if (value === undefined) return;
          const text = Buffer.from(value).toString();
          if (!isComplete) stored.set(key, text);
          else if (add(key, text)) void apply();
        },
        () => void complete().catch(() => lost.abort()),
        stop,
      );
    } finally {
      this.#isRead = false;
      this.#bucket = Promise.withResolvers();
    }
  }

  /** Never rejects: the next check tries again. */
  async #removeObsolete(bucket: KvBucket, signal: AbortSignal): Promise<void> {
    const { records, clock, log } = this.#options;
    try {
      for (const key of records.obsolete(clock.nowMs()).slice(0, removedAtOnceMax)) {
        await bucket.remove([key], signal);
        records.remove(key);
      }
      while (await bucket.removeMarkers()) signal.throwIfAborted();
    } catch (error) {
      if (!isAbort(error, signal)) log.warn({ error }, "could not remove expired access records from NATS");
    }
  }

  /** Undefined if the store was not read in time. */
  async #opened(): Promise<KvBucket | undefined> {
    const { promise, resolve } = Promise.withResolvers<undefined>();
    using _timer = this.#options.clock.after(storeTimeoutMs, () => resolve(undefined));
    return await Promise.race([this.#bucket.promise, promise]);
  }

  /** A random secret. */
  async #addKey(key: string, bucket: KvBucket, signal: AbortSignal): Promise<void> {
    const { records, clock } = this.#options;
    const text = JSON.stringify(newGossipKey(clock.nowMs()));
    const { kind } = await bucket.create(key, Buffer.from(text), signal);
    if (kind === "created") records.add(key, text);
  }
}
