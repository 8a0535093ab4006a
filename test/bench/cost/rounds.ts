/** Compares paths that have taken turns in many rounds. Pure. */
import { percentile } from "../ratio.ts";

export interface Quartiles {
  readonly lower: number;
  readonly median: number;
  readonly upper: number;
}

export interface Cost {
  /** Processor time of one operation on the baseline. */
  readonly baselineNs: number;
  /** What the path needs beyond that. */
  readonly extraNs: number;
  /** The path's time divided by the baseline's, round by round. */
  readonly ratio: Quartiles;
}

/** Both lists have one time for each round. A slowdown that affects a whole round does not change the ratio. */
export function costOf(timesNs: readonly number[], baselineNs: readonly number[]): Cost {
  const byRound = (combine: (own: number, baseline: number) => number): number[] =>
    timesNs.map((own, round) => combine(own, baselineNs[round] ?? Number.NaN));
  const ratios = byRound((own, baseline) => own / baseline);
  const extrasNs = byRound((own, baseline) => own - baseline);
  return {
    baselineNs: percentile(baselineNs, 50),
    extraNs: percentile(extrasNs, 50),
    ratio: { lower: percentile(ratios, 25), median: percentile(ratios, 50), upper: percentile(ratios, 75) },
  };
}

export function formatQuartiles({ lower, median, upper }: Quartiles): string {
  return `${median.toFixed(2)} (${lower.toFixed(2)} to ${upper.toFixed(2)})`;
}

export function shuffled<T>(items: readonly T[], random: () => number): T[] {
  const keyed = items.map((item) => ({ item, key: random() }));
  return keyed.sort((a, b) => a.key - b.key).map(({ item }) => item);
}
