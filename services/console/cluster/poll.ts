/** Repeats one read of the cluster. A large answer costs the leader more, so it is followed by a longer pause. */
import type { Clock } from "../../../src/runtime/clock.ts";

export interface PollPlan {
  /** The pause is at least `rowMs` for each row of the last answer. */
  pace(): { readonly pauseMs: number; readonly rowMs: number };
  /** Returns the number of rows. */
  read(signal: AbortSignal): Promise<number>;
  onFailure?(error: unknown): void;
}

/** A read that was asked for still waits for this share of the pause for the rows, so that many requests cost little. */
const hurriedShare = 0.1;
const hurriedPauseMs = 50;
const failurePauseMs = 1_000;

export class Poll {
  readonly #plan: PollPlan;
  readonly #clock: Clock;
  #isHurried = false;
  #wake: (() => void) | undefined;

  constructor(plan: PollPlan, clock: Clock) {
    this.#plan = plan;
    this.#clock = clock;
  }

  /** Reads again soon, because the answer has probably changed. */
  hurry(): void {
    this.#isHurried = true;
    this.#wake?.();
  }

  /** Returns when the signal aborts. */
  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      this.#isHurried = false;
      const [leastMs, usualMs] = await this.#read(signal);
      await this.#clock.sleep(leastMs, signal).catch(() => undefined);
      if (!this.#isHurried && !signal.aborted) await this.#rest(usualMs - leastMs, signal);
    }
  }

  /** Returns the shortest and the usual pause. */
  async #read(signal: AbortSignal): Promise<readonly [number, number]> {
    const { pauseMs, rowMs } = this.#plan.pace();
    try {
      const rowsMs = (await this.#plan.read(signal)) * rowMs;
      return [Math.max(hurriedPauseMs, rowsMs * hurriedShare), Math.max(pauseMs, rowsMs)];
    } catch (error) {
      if (!signal.aborted) this.#plan.onFailure?.(error);
      return [hurriedPauseMs, Math.max(failurePauseMs, pauseMs)];
    }
  }

  async #rest(ms: number, signal: AbortSignal): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const wake = (): void => resolve();
    using _timer = this.#clock.after(ms, wake);
    this.#wake = wake;
    signal.addEventListener("abort", wake);
    await promise;
    signal.removeEventListener("abort", wake);
  }
}
