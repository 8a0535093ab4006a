/**
 * A map for very many string keys, split into parts so that no insertion blocks the event loop for long.
 *
 * A growing `Map` rehashes all of its entries at once: this takes 20 ms for the 65,536th entry and twice that for the
 * 131,072nd. Small maps grow at different times, and each takes a fraction of that.
 */

import { fnv1a32 } from "./shard.ts";

export const parts = 32;

/**
 * Hashes the whole key, because the keys of an address's flows may differ only in the peer's address or only in a port.
 */
export function partOf(key: string): number {
  return fnv1a32(key) % parts;
}

export class PartedMap<Value> {
  readonly #parts: readonly Map<string, Value>[] = Array.from({ length: parts }, () => new Map());
  #size = 0;

  get size(): number {
    return this.#size;
  }

  has(key: string): boolean {
    return this.#part(key).has(key);
  }

  get(key: string): Value | undefined {
    return this.#part(key).get(key);
  }

  set(key: string, value: Value): void {
    const part = this.#part(key);
    const before = part.size;
    part.set(key, value);
    this.#size += part.size - before;
  }

  /** Returns true if the key existed. */
  delete(key: string): boolean {
    const deleted = this.#part(key).delete(key);
    if (deleted) this.#size--;
    return deleted;
  }

  /**
   * The order is undefined. Entries deleted during the iteration are skipped; entries added during it may be returned.
   */
  *keys(): Generator<string> {
    for (const part of this.#parts) yield* part.keys();
  }

  /** Iterates like {@link keys}. */
  *[Symbol.iterator](): Generator<[string, Value]> {
    for (const part of this.#parts) yield* part;
  }

  #part(key: string): Map<string, Value> {
    return this.#parts[partOf(key)] as Map<string, Value>;
  }
}
