/**
 * Measures how long new work waits for the event loop, by how late a timer runs. Node.js's own monitor would wake an idle process
 * 100 times a second. This timer shares the pulses of other jobs, and runs more often only while the loop is busy or late.
 */
import { nextPulseMs, systemClock } from "../../runtime/clock.ts";

/** The short period is a prime, so that it does not keep step with the periods of a processor quota. */
const periodsMs = { calm: 1_000, busy: 47 };
/** Both are within the lowest level of load that members publish. */
const calmMax = { delayMs: 25, utilization: 0.1 };

export class LoopDelay implements Disposable {
  #periodMs = periodsMs.busy;
  #pulses = 0;
  #waitedMs = 0;
  #timer = this.#start();

  /** The average since the last call. `utilization`: the share of that time in which the loop was busy. */
  takeMs(utilization: number): number {
    const delayMs = this.#waitedMs / Math.max(1, this.#pulses);
    this.#pulses = 0;
    this.#waitedMs = 0;
    this.#periodMs = delayMs > calmMax.delayMs || utilization > calmMax.utilization ? periodsMs.busy : periodsMs.calm;
    return delayMs;
  }

  [Symbol.dispose](): void {
    this.#timer[Symbol.dispose]();
  }

  #start(): Disposable {
    const periodMs = this.#periodMs;
    const dueMs = nextPulseMs(periodMs);
    return systemClock.atPulse(periodMs, () => {
      const lateMs = Math.max(0, systemClock.monotonicMs() - dueMs);
      // The pulses that a long delay has skipped count too. Each would have waited one period less than the one before.
      const skipped = Math.floor(lateMs / periodMs);
      this.#pulses += 1 + skipped;
      this.#waitedMs += (1 + skipped) * (lateMs - (skipped * periodMs) / 2);
      this.#timer = this.#start();
    });
  }
}
