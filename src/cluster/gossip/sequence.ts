/** Numbers that match answers to requests. The first one is random, so that others can't predict them. */
export class Sequence {
  #last: number;

  constructor(random: () => number) {
    this.#last = Math.floor(random() * 2 ** 32);
  }

  next(): number {
    this.#last = (this.#last + 1) >>> 0;
    return this.#last;
  }
}
