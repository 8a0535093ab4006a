/** Divides a limited share of one processor among the periodic jobs of a process. */
import type { Clock } from "./clock.ts";

export interface Allowance {
  /** Of one processor, in the long run. */
  readonly share: number;
  /** The processor time that a job can save up, and then use without a pause. */
  readonly savingsMs: number;
}

export interface Account {
  /** The time until the job may run again; 0 if it may now. */
  waitMs(): number;
  /** Charges the processor time that this process uses until the result is disposed, except what other jobs pay for meanwhile. */
  measure(): Disposable;
}

/** The processor time that this process has used. */
export function processorMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

/** It counts processor time, so a job that waits for a processor on a saturated host is not delayed further. */
export class ProcessorBudget {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #usedMs: () => number;
  #chargedMs = 0;

  constructor(clock: Pick<Clock, "monotonicMs">, usedMs: () => number = processorMs) {
    this.#clock = clock;
    this.#usedMs = usedMs;
  }

  open({ share, savingsMs }: Allowance): Account {
    const unchargedMs = (): number => this.#usedMs() - this.#chargedMs;
    let paidUntilMs = Number.NEGATIVE_INFINITY;
    return {
      waitMs: () => Math.max(0, paidUntilMs - this.#clock.monotonicMs()),
      measure: () => {
        const beforeMs = unchargedMs();
        paidUntilMs = Math.max(paidUntilMs, this.#clock.monotonicMs() - savingsMs / share);
        const charge = (): void => {
          const costMs = Math.max(0, unchargedMs() - beforeMs);
          this.#chargedMs += costMs;
          paidUntilMs += costMs / share;
        };
        return { [Symbol.dispose]: charge };
      },
    };
  }
}
