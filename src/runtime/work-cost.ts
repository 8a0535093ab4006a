/**
 * Paces repeated work by what a round of it costs. One slow round proves nothing: the process may have had other work
 * meanwhile, or no processor. So the cost is the shorter time of the last two rounds.
 */
export class WorkCost {
  /** Before the first round: the time of a small one. */
  #lastMs = 10;

  /**
   * Takes the time of the round that has just ended, and returns the time from its start to that of the next one.
   * @param share the largest share of the time that the work may take
   */
  periodMs(tookMs: number, share: number, minMs = 0): number {
    const costMs = Math.min(this.#lastMs, tookMs);
    this.#lastMs = tookMs;
    return Math.max(minMs, costMs / share);
  }
}
