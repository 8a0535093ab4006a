/**
 * A queue of items that are sent a limited number of times. Items that were sent least come first.
 *
 * A new item replaces the one with the same name. When the queue is full, the item that was sent most is dropped.
 */

interface Queued<T> {
  readonly name: string;
  readonly item: T;
  readonly bytes: number;
  /** How many times the item was sent. */
  transmits: number;
  /** Replaced or deleted, but still in its tier. */
  isDeleted: boolean;
}

/** Maximum number by which deleted entries in the tiers may exceed the valid ones before they are removed. */
const deletedMax = 64;

/** Number of items in a tier that are skipped as too large for the remaining space before the next tier is tried. */
const passesMax = 8;

export class RetransmitQueue<T> {
  readonly #capacity: number;
  readonly #byName = new Map<string, Queued<T>>();
  /** Items by the number of times they were sent. Within a tier, the newest is last. */
  readonly #tiers: Queued<T>[][] = [];
  #dropped = 0;
  #deleted = 0;

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  get size(): number {
    return this.#byName.size;
  }

  /** Number of items that were dropped because the queue was full. */
  get dropped(): number {
    return this.#dropped;
  }

  has(name: string): boolean {
    return this.#byName.has(name);
  }

  put(name: string, item: T, bytes: number): void {
    this.delete(name);
    if (this.#byName.size >= this.#capacity) this.#dropMostSent();
    const queued = { name, item, bytes, transmits: 0, isDeleted: false };
    this.#byName.set(name, queued);
    this.#tier(0).push(queued);
  }

  delete(name: string): void {
    const queued = this.#byName.get(name);
    if (queued === undefined) return;
    queued.isDeleted = true;
    this.#byName.delete(name);
    this.#deleted++;
    if (this.#deleted > this.#byName.size + deletedMax) this.#removeDeleted();
  }

  /** Appends items to `out` that fit into `bytesMax` and `countMax`. Returns their total size. */
  take(bytesMax: number, countMax: number, transmitLimit: number, out: T[]): number {
    if (this.#byName.size === 0) return 0;
    const taken: Queued<T>[] = [];
    let bytes = 0;
    for (const tier of this.#tiers) {
      let passes = 0;
      for (let index = tier.length - 1; index >= 0 && taken.length < countMax && passes < passesMax; index--) {
        const queued = tier[index] as Queued<T>;
        if (!queued.isDeleted && bytes + queued.bytes > bytesMax) {
          passes++;
          continue;
        }
        if (index === tier.length - 1) tier.pop();
        else tier.splice(index, 1);
        if (queued.isDeleted) {
          this.#deleted--;
          continue;
        }
        taken.push(queued);
        bytes += queued.bytes;
      }
      if (taken.length >= countMax) break;
    }
    for (const queued of taken) this.#countTransmit(queued, transmitLimit, out);
    return bytes;
  }

  #countTransmit(queued: Queued<T>, transmitLimit: number, out: T[]): void {
    out.push(queued.item);
    queued.transmits++;
    if (queued.transmits >= transmitLimit) this.#byName.delete(queued.name);
    else this.#tier(queued.transmits).push(queued);
  }

  #tier(transmits: number): Queued<T>[] {
    while (this.#tiers.length <= transmits) this.#tiers.push([]);
    return this.#tiers[transmits] as Queued<T>[];
  }

  #removeDeleted(): void {
    for (const [transmits, tier] of this.#tiers.entries())
      this.#tiers[transmits] = tier.filter((queued) => !queued.isDeleted);
    this.#deleted = 0;
  }

  #dropMostSent(): void {
    for (const tier of this.#tiers.toReversed()) {
      for (let queued = tier.pop(); queued !== undefined; queued = tier.pop()) {
        if (queued.isDeleted) {
          this.#deleted--;
          continue;
        }
        this.#byName.delete(queued.name);
        this.#dropped++;
        return;
      }
    }
  }
}
