/** Limits the rate of look-ups of owners, so that the leader and the agents keep time for remaps. */

/** Each call takes this much of a schedule. That allows 227 calls with one key a second, or nearly 2,500 keys. */
const costMs = { call: 4, key: 0.4 } as const;
/** After a pause, calls of this cost begin at once. */
const burstMs = 100;
export const delayMsMax = 2_000;

export class LookupPace {
  #bookedUntilMs = Number.NEGATIVE_INFINITY;

  /** Returns how long the call must wait. Undefined if that would be too long; the call then costs nothing. */
  book(keys: number, nowMs: number): number | undefined {
    const beginMs = Math.max(this.#bookedUntilMs, nowMs - burstMs);
    if (beginMs - nowMs > delayMsMax) return undefined;
    this.#bookedUntilMs = beginMs + costMs.call + keys * costMs.key;
    return Math.max(0, beginMs - nowMs);
  }
}
