/** Paces the agent's comparisons of its flow table with the kernel, so that each kind takes a share of one processor. */

export interface BudgetLimits {
  readonly share: number;
  readonly pauseMsMin: number;
}

/** The two regular kinds stay below 2 % together. */
export const comparisonLimits = {
  sockets: { share: 0.01, pauseMsMin: 5_000 },
  /** For flows without a socket. */
  entries: { share: 0.007, pauseMsMin: 1_000 },
  /** For the look-ups of single flows. */
  rechecks: { share: 0.1, pauseMsMin: 0 },
} as const satisfies Record<string, BudgetLimits>;

/** Other programs' sockets and entries make a round dearer. It then exceeds its share, up to `share`, to keep these pauses. */
const promised = { pauseMs: 20_000, pauseMsPerFlow: 2, share: 0.1 } as const;

export class ComparisonBudget {
  readonly #limits: BudgetLimits;
  /** Monotonic time at which the next round may begin. */
  dueMs = -Infinity;

  constructor(limits: BudgetLimits) {
    this.#limits = limits;
  }

  /** A round has ended that took `costMs` of processor time, with so many flows in the table. */
  spend(costMs: number, flows: number, nowMs: number): void {
    const { share, pauseMsMin } = this.#limits;
    const longestMs = Math.max(promised.pauseMs, flows * promised.pauseMsPerFlow, costMs / promised.share);
    this.dueMs = nowMs + Math.max(pauseMsMin, Math.min(costMs / share, longestMs));
  }
}
