/**
 * Interface to a key-value bucket: creating keys that were never used, renewing a key of this process, and watching.
 * `nats-kv.ts` and `test/support/memory-kv.ts` implement it, and one contract test runs against both.
 */

/** Markers of removed keys stay for this long, so that every watcher receives them. */
export const markersKeptMs = 10_000;

export type Created =
  | { readonly kind: "created" }
  /** Another process has created the key. */
  | { readonly kind: "taken" };

export interface KvChange {
  readonly key: string;
  /** Undefined if the key was deleted. */
  readonly value?: Uint8Array;
  readonly revision: number;
}

export interface KvExtent {
  /** Number of keys, with the markers of removed ones. */
  readonly keys: number;
  /** The newest revision. */
  readonly revision: number;
}

export type OnChange = (change: KvChange) => void;

export interface KvBucket {
  /**
   * Creates a key. Retries until the key is known to exist or the signal aborts. `value` must be unique to its writer,
   * because it shows after a lost answer who has created the key.
   */
  create(key: string, value: Uint8Array, signal: AbortSignal): Promise<Created>;
  /**
   * The newest value of a key, which is empty for the marker of a removed key. Undefined if there is none or the store
   * does not answer.
   */
  read(key: string): Promise<Required<KvChange> | undefined>;
  /** Writes a key that no other process writes. Returns false if the write was not confirmed. */
  renew(key: string, value: Uint8Array): Promise<boolean>;
  /**
   * Removes keys permanently. Their names must never be used again. Each key is replaced by a marker, from which watchers
   * learn of the removal. {@link removeMarkers} removes the markers later. Throws BusError.
   */
  remove(keys: readonly string[], signal: AbortSignal): Promise<void>;
  /**
   * Removes some of the markers that a watch of this object has received at least `keptMs` ago, by default
   * {@link markersKeptMs}. Returns true if more may be due.
   */
  removeMarkers(keptMs?: number): Promise<boolean>;
  /**
   * Passes the newest value of each matching key to `onChange`, calls `onComplete`, then passes every change in the
   * order of revisions. Resolves when the signal aborts or the watch breaks. After a break the store may have lost its
   * newest changes, so the caller must read it again. For a few keys: the server sends them all at once. `keys` may
   * contain the wildcards of NATS subjects; the default is all keys.
   */
  watch(onChange: OnChange, onComplete: () => void, signal: AbortSignal, keys?: string): Promise<void>;
  /**
   * As {@link watch}, for all keys of a large bucket, and only for coordinators. Rejects if the watch breaks. Abort it when
   * the connection is lost. It notices a lost change only by the next one, such as the renewal of a lease.
   */
  watchAll(onChange: OnChange, onComplete: () => void, signal: AbortSignal): Promise<void>;
  /** Rejects if the store does not answer. */
  extent(): Promise<KvExtent>;
}
