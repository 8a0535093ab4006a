/**
 * What a round of repeated work costs, for callers that pause in proportion to it. One slow round proves nothing: the process
 * may have had other work meanwhile, or no processor. So the cost is the shorter time of the last two rounds.
 */
export class WorkCost {
  /** Before the first round: the time of a small one. */
  #lastMs = 10;

  /** Takes the time of the round that has just ended, and returns the cost. */
  after(tookMs: number): number {
    const costMs = Math.min(this.#lastMs, tookMs);
    this.#lastMs = tookMs;
    return costMs;
  }
}
