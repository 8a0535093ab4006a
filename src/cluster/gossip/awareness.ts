/** Lifeguard's local health score; 0 is healthy. With a higher score, this member takes longer to suspect others. */
export class Awareness {
  readonly #max: number;
  #score = 0;

  /** If `max` is 1, the score is always 0. */
  constructor(max: number) {
    this.#max = max;
  }

  get score(): number {
    return this.#score;
  }

  apply(delta: number): void {
    this.#score = Math.min(this.#max - 1, Math.max(0, this.#score + delta));
  }

  scale(ms: number): number {
    return ms * (this.#score + 1);
  }
}
