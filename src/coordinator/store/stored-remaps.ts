/**
 * The remaps' records in the store: the newest of each remap, and the keys that are no longer needed.
 *
 * A record stays in its stored form until a leader needs it, so a follower decodes none. Pure.
 */

/** Number of ended remaps that are kept in the store and for lists. Older ones are in the stream of remaps only. */
export const endedRemapsMax = 1_000;
export interface StoredRemap {
  readonly key: string;
  readonly id: string;
  readonly step: number;
  readonly address: string;
  readonly ended: boolean;
  /** Generation of a remap that is steered from the source, in decimal. */
  readonly steeredGeneration?: string;
  readonly data: Uint8Array;
}

export class StoredRemaps {
  readonly #newest = new Map<string, StoredRemap>();
  /** Ids of ended remaps, in the order in which their ends were stored. */
  readonly #ended = new Set<string>();
  /** Number of open remaps of each address. */
  readonly #open = new Map<string, number>();
  readonly #discard: (key: string) => void;
  readonly #isNeeded: (stored: StoredRemap) => boolean;

  /** `discard` is called once with each key that is no longer needed. `isNeeded` keeps an ended remap of any age. */
  constructor(discard: (key: string) => void, isNeeded: (stored: StoredRemap) => boolean) {
    this.#discard = discard;
    this.#isNeeded = isNeeded;
  }

  get values(): Iterable<StoredRemap> {
    return this.#newest.values();
  }

  /** Adds a record. A late write of an earlier step changes nothing. */
  put(stored: StoredRemap): void {
    const known = this.#newest.get(stored.id);
    if (known !== undefined && known.step > stored.step) {
      this.#discard(stored.key);
      return;
    }
    if (known !== undefined) {
      this.#forget(known);
      if (known.key !== stored.key) this.#discard(known.key);
    }
    this.#newest.set(stored.id, stored);
    if (stored.ended) this.#ended.add(stored.id);
    else this.#open.set(stored.address, (this.#open.get(stored.address) ?? 0) + 1);
  }

  /** The key was removed from the store. */
  remove(id: string, step: number): void {
    const known = this.#newest.get(id);
    if (known?.step === step) this.#forget(known);
  }

  /**
   * Discards the oldest ended remaps, at most `max`. Returns true if more are to be discarded. Call it only once
   * everything was read: an ended remap is needed while another remap of its address is open.
   */
  prune(max: number): boolean {
    let excess = this.#ended.size - endedRemapsMax;
    let left = max;
    for (const id of this.#ended) {
      if (excess-- <= 0) return false;
      const stored = this.#newest.get(id);
      if (stored === undefined || this.#open.has(stored.address) || this.#isNeeded(stored)) continue;
      // Only discarded remaps count, so that repeated calls come to an end.
      if (left-- <= 0) return true;
      this.#forget(stored);
      this.#discard(stored.key);
    }
    return false;
  }

  #forget({ id, address, ended }: StoredRemap): void {
    this.#newest.delete(id);
    this.#ended.delete(id);
    if (ended) return;
    const open = (this.#open.get(address) ?? 0) - 1;
    if (open > 0) this.#open.set(address, open);
    else this.#open.delete(address);
  }
}
