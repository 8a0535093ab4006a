/**
 * Controls how long an instance collects flow changes before it publishes them, so that the whole cluster stays within
 * its message budget.
 *
 * Instances do not have to exchange their message rates: the acknowledgement of a message contains its sequence in the
 * stream, which counts the messages of all instances. If the rate exceeds the budget, every instance widens its window
 * in proportion. If the rate is lower, the windows narrow. Even with the widest window, the cluster exceeds the budget
 * if enough shards have changes to publish.
 */

export interface FlushLimits {
  /** Shortest window. With 0, changes are published at once while the cluster is within its budget. */
  readonly windowMinMs: number;
  /** Longest window. With 0, every state change is published at once. */
  readonly windowMaxMs: number;
  /** Message budget for the flow events of all instances together. */
  readonly messagesPerSecond: number;
}

export const defaultFlushLimits: FlushLimits = { windowMinMs: 50, windowMaxMs: 1_000, messagesPerSecond: 10_000 };

/** Minimum time over which the message rate is measured. */
const judgeEveryMs = 1_000;
/**
 * Share of the budget that the window aims for. The rest is left for bursts and for messages that do not wait for a
 * window.
 */
const aim = 0.8;
/**
 * Maximum factor by which one measurement changes the window, so that a burst cannot move it from one limit to the
 * other.
 */
const stepMax = 2;
/** A shorter window starts to widen from this value, because a window of 0 cannot grow by a factor. */
const leastWideningMs = 10;

export class FlushWindow {
  readonly #limits: FlushLimits;
  #windowMs: number;
  #since: { readonly sequence: bigint; readonly atMs: number } | undefined;
  #messagesPerSecond = 0;

  constructor(limits: FlushLimits) {
    this.#limits = limits;
    this.#windowMs = limits.windowMinMs;
  }

  get windowMs(): number {
    return this.#windowMs;
  }

  /** Message rate of the whole cluster at the last measurement. */
  get messagesPerSecond(): number {
    return this.#messagesPerSecond;
  }

  /** Records that a message of this instance was stored with this stream sequence. */
  stored(sequence: bigint, nowMs: number): void {
    const since = this.#since;
    if (since === undefined || sequence < since.sequence) {
      this.#since = { sequence, atMs: nowMs };
      return;
    }
    const elapsedMs = nowMs - since.atMs;
    if (elapsedMs < judgeEveryMs) return;
    this.#since = { sequence, atMs: nowMs };
    this.#messagesPerSecond = (Number(sequence - since.sequence) / elapsedMs) * 1_000;
    this.#adapt(this.#messagesPerSecond / (this.#limits.messagesPerSecond * aim));
  }

  #adapt(load: number): void {
    const { windowMinMs, windowMaxMs } = this.#limits;
    const step = Math.min(stepMax, Math.max(1 / stepMax, load));
    const from = step > 1 ? Math.max(this.#windowMs, leastWideningMs) : this.#windowMs;
    const to = from * step;
    this.#windowMs = Math.min(windowMaxMs, to < leastWideningMs ? windowMinMs : Math.max(windowMinMs, to));
  }
}
