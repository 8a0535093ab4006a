/**
 * The records of remaps, or those of evacuations, in the store: the newest step of each, and the keys that are no longer needed.
 *
 * A record stays in its stored form until a leader needs it, so a follower decodes none. Pure.
 */

/** Number of ended remaps that are kept in the store and for lists. Older ones are in the stream of remaps only. */
export const endedRemapsMax = 1_000;
/** Number of ended evacuations that are kept. */
export const endedEvacuationsMax = 100;

export interface StoredStep {
  readonly key: string;
  readonly id: string;
  readonly step: number;
  /** An ended record is kept while one with the same subject is open. A remap's subject is its address. */
  readonly subject: string;
  readonly ended: boolean;
  /** Generation of a remap that is steered from the source, in decimal. */
  readonly steeredGeneration?: string;
  /** Ids of the remaps that start together with this one. Only its first record has them. */
  readonly group?: readonly string[];
  /** The instance whose cordon an evacuation has changed. A resume needs the record while that instance is cordoned. */
  readonly cordonOf?: string;
  /** A first record that reached the store after a record of a later leader. */
  readonly late?: true;
  readonly data: Uint8Array;
}

export class StoredSteps {
  readonly #newest = new Map<string, StoredStep>();
  /** Ids of ended records, in the order in which their ends were stored. */
  readonly #ended = new Set<string>();
  /** Number of open records of each subject. */
  readonly #open = new Map<string, number>();
  readonly #endedMax: number;
  readonly #discard: (key: string) => void;
  readonly #isNeeded: (stored: StoredStep) => boolean;

  /** `discard` is called once with each key that is no longer needed. `isNeeded` keeps an ended record of any age. */
  constructor(endedMax: number, discard: (key: string) => void, isNeeded: (stored: StoredStep) => boolean) {
    this.#endedMax = endedMax;
    this.#discard = discard;
    this.#isNeeded = isNeeded;
  }

  get values(): Iterable<StoredStep> {
    return this.#newest.values();
  }

  /** Adds a record. A late write of an earlier step changes nothing. */
  put(stored: StoredStep): void {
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
    else this.#open.set(stored.subject, (this.#open.get(stored.subject) ?? 0) + 1);
  }

  /** The key was removed from the store. */
  remove(id: string, step: number): void {
    const known = this.#newest.get(id);
    if (known?.step === step) this.#forget(known);
  }

  /**
   * Discards the oldest ended records, at most `max`. Returns true if more are to be discarded. Call it only once
   * everything was read: an ended record is needed while another one of its subject is open.
   */
  prune(max: number): boolean {
    let excess = this.#ended.size - this.#endedMax;
    let left = max;
    for (const id of this.#ended) {
      if (excess-- <= 0) return false;
      const stored = this.#newest.get(id);
      if (stored === undefined || this.#open.has(stored.subject) || this.#isNeeded(stored)) continue;
      // Only discarded records count, so that repeated calls come to an end.
      if (left-- <= 0) return true;
      this.#forget(stored);
      this.#discard(stored.key);
    }
    return false;
  }

  #forget({ id, subject, ended }: StoredStep): void {
    this.#newest.delete(id);
    this.#ended.delete(id);
    if (ended) return;
    const open = (this.#open.get(subject) ?? 0) - 1;
    if (open > 0) this.#open.set(subject, open);
    else this.#open.delete(subject);
  }
}
