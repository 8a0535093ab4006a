/**
 * The store as this coordinator has read it, kept current by one watch. Followers keep it too, so a takeover has nothing
 * to read.
 */

import { epochOfKey } from "../../cluster/bus/epoch-record.ts";
import type { KvChange } from "../../cluster/bus/kv.ts";
import { abortable } from "../../runtime/abortable.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Lease } from "./stored.ts";
import { StoredCluster } from "./stored-cluster.ts";

/** `writer`: id of the leadership that wrote the value; absent if it is not a leader's record. */
export type MirrorListener = (change: KvChange, writer: string | undefined) => void;

/** Number of newest epoch records that are kept: a new leader needs the newest that can be read. */
const epochsKept = 64;
/**
 * A watch has stalled if it brings nothing for two of these intervals while a change is due. After a pause of this process,
 * one interval may pass before the connection is read.
 */
const stallIntervalMs = 2_500;

export class Mirror {
  readonly stored = new StoredCluster();
  readonly #clock: Clock;
  readonly #epochs = new Map<string, Uint8Array>();
  readonly #listeners = new Set<MirrorListener>();
  #progress = Promise.withResolvers<void>();
  #waiting = false;
  #revision = 0;
  #changes = 0;
  /** The keys that were read, removed ones included; undefined after {@link stopCountingKeys}. */
  #keysRead: Set<string> | undefined = new Set();
  #complete = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The newest epoch records, by key. */
  get epochs(): ReadonlyMap<string, Uint8Array> {
    return this.#epochs;
  }

  apply(change: KvChange): void {
    const { key, value, revision } = change;
    this.#revision = Math.max(this.#revision, revision);
    this.#changes++;
    this.#keysRead?.add(key);
    const isEpoch = epochOfKey(key) !== undefined;
    if (isEpoch && value !== undefined) this.#keepEpoch(key, value);
    const writer = isEpoch ? undefined : this.stored.apply(change);
    this.#wake();
    for (const listener of this.#listeners) listener(change, writer);
  }

  /**
   * Whether keys are missing that the store has, as when the copies of a replicated store have drifted apart. Undefined if
   * it can't be told, because that revision has not been read. Ask right after the store was read.
   */
  lacksKeys({ keys, revision }: { readonly keys: number; readonly revision: number }): boolean | undefined {
    if (this.#keysRead === undefined || !this.#complete || revision > this.#revision) return undefined;
    return this.#keysRead.size < keys;
  }

  /** Frees the names that {@link lacksKeys} needs, which would otherwise grow with every record. */
  stopCountingKeys(): void {
    this.#keysRead = undefined;
  }

  /** Calls the listener at every later change, until the signal aborts. */
  onChange(listener: MirrorListener, signal: AbortSignal): void {
    this.#listeners.add(listener);
    signal.addEventListener("abort", () => this.#listeners.delete(listener), { once: true });
  }

  /** Everything that was in the store when the watch began has been read. */
  noteComplete(): void {
    this.#complete = true;
    this.stored.noteComplete();
    this.#wake();
  }

  /** Waits until all changes up to this revision are applied. Throws the abort reason, or an error if the watch stalls. */
  async reached(revision: number, signal: AbortSignal): Promise<void> {
    await this.#until(() => this.#revision >= revision, signal);
  }

  /**
   * Waits until the lease of this term or a later one is applied, and with it everything that was stored before. Revisions
   * would not show that, because copies of a replicated store may count them differently. Throws as {@link reached}.
   */
  async reachedTerm(term: bigint, signal: AbortSignal): Promise<void> {
    await this.#until(() => (this.stored.newestLease?.term ?? 0n) >= term, signal);
  }

  /** Waits until the newest lease is no longer this value. Throws as {@link reached}. */
  async passedLease(lease: Lease, signal: AbortSignal): Promise<void> {
    await this.#until(() => this.stored.newestLease?.lease !== lease, signal);
  }

  /** Calls back if the watch stalls. Use it only while the store is known to change at least once in `dueMs`. */
  onStall(dueMs: number, listener: (error: Error) => void): Disposable {
    const intervalMs = Math.max(stallIntervalMs, dueMs);
    let changes = this.#changes;
    let silentIntervals = 0;
    return this.#clock.every(intervalMs, () => {
      silentIntervals = this.#changes === changes ? silentIntervals + 1 : 0;
      changes = this.#changes;
      if (silentIntervals === 2)
        listener(new Error(`NATS has sent no change of the store for ${2 * intervalMs} ms, though one is due`));
    });
  }

  async #until(isReached: () => boolean, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    const stalled = new AbortController();
    using _checks = this.onStall(0, (error) => stalled.abort(error));
    while (!this.#complete || !isReached()) {
      this.#waiting = true;
      await abortable(this.#progress.promise, signal, stalled.signal);
    }
  }

  #keepEpoch(key: string, value: Uint8Array): void {
    this.#epochs.delete(key);
    this.#epochs.set(key, Uint8Array.from(value));
    for (const old of this.#epochs.keys()) {
      if (this.#epochs.size <= epochsKept) return;
      this.#epochs.delete(old);
    }
  }

  /** Resolves the promise only if somebody waits, and not while the store is read for the first time. */
  #wake(): void {
    if (!this.#waiting || !this.#complete) return;
    this.#waiting = false;
    const { resolve } = this.#progress;
    this.#progress = Promise.withResolvers();
    resolve();
  }
}
