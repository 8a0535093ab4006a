/** Keeps the results of one rendering for the next, so that it computes only what has changed. */
export class Memo<T> {
  #earlier = new Map<string, T>();
  #current = new Map<string, T>();

  /** @param key everything that the result depends on */
  get(key: string, compute: () => T): T {
    const known = this.#current.get(key);
    if (known !== undefined) return known;
    const result = this.#earlier.get(key) ?? compute();
    this.#current.set(key, result);
    return result;
  }

  /** Forgets the results that were not needed since the last call. */
  sweep(): void {
    this.#earlier = this.#current;
    this.#current = new Map();
  }
}
