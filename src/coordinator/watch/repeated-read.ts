/** A part of the watch that needs other servers. It runs beside the rounds, so that a slow server delays nothing else. */
import type { ClusterChange } from "../../core/api/cluster-change.ts";
import type { Clock } from "../../runtime/clock.ts";

export interface Answer {
  readonly change: ClusterChange;
  /** Until the next read. */
  readonly pauseMs: number;
}

const failurePauseMs = 5_000;
/** Between the starts of two reads, however often one is asked for. */
const hurriedPauseMs = 1_000;

export class RepeatedRead {
  readonly #read: () => Promise<Answer>;
  readonly #clock: Clock;
  readonly #onFailure: (error: unknown) => void;
  #isRunning = false;
  #startedMs = 0;
  #dueMs = 0;
  #change: ClusterChange | undefined;

  constructor(read: () => Promise<Answer>, clock: Clock, onFailure: (error: unknown) => void) {
    this.#read = read;
    this.#clock = clock;
    this.#onFailure = onFailure;
  }

  /** Says that the answer has probably changed. */
  hurry(): void {
    this.#dueMs = Math.min(this.#dueMs, this.#startedMs + hurriedPauseMs);
  }

  /** Reads if that is due and the last answer was taken. Never throws. */
  async advance(): Promise<void> {
    const nowMs = this.#clock.monotonicMs();
    if (this.#isRunning || this.#change !== undefined || nowMs < this.#dueMs) return;
    this.#isRunning = true;
    this.#startedMs = nowMs;
    this.#dueMs = Number.POSITIVE_INFINITY;
    const { change, pauseMs } = await this.#read().catch((error: unknown): Answer => {
      this.#onFailure(error);
      return { change: {}, pauseMs: failurePauseMs };
    });
    this.#isRunning = false;
    this.#change = change;
    this.#dueMs = Math.min(this.#dueMs, this.#clock.monotonicMs() + pauseMs);
  }

  /** Returns each answer once. */
  take(): ClusterChange | undefined {
    const change = this.#change;
    this.#change = undefined;
    return change;
  }
}
