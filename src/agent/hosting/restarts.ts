/**
 * Decides when a hosted tracker that has died is restarted, and when this host stops offering to host one. Pure.
 *
 * The agent of a tracker that can't run is still alive, so the member would keep shards that nobody serves. After
 * several deaths in a row it therefore offers nothing for a while, and its shards go to others as if it were dead.
 */
import { backoffBoundMs } from "../../runtime/retry.ts";

const waitInitialMs = 500;
const waitMaxMs = 30_000;
/** A tracker that has run for this long counts as working. */
export const steadyMs = 60_000;
/** Deaths in a row after which the host offers nothing. */
export const deathsMax = 4;
/** Time for which the host then offers nothing. */
export const restMs = 600_000;

export class Restarts {
  #deaths = 0;
  #restUntilMs = Number.NEGATIVE_INFINITY;
  #total = 0;

  /** Deaths since the agent started. */
  get total(): number {
    return this.#total;
  }

  /** Records a death. Returns how long to wait before the next start, in milliseconds. */
  died(ranMs: number, nowMs: number): number {
    this.#total++;
    this.#deaths = ranMs >= steadyMs ? 1 : this.#deaths + 1;
    if (this.#deaths >= deathsMax) this.#restUntilMs = nowMs + restMs;
    return backoffBoundMs(this.#deaths, waitInitialMs, waitMaxMs);
  }

  /** Records how long the tracker has been running. */
  runs(ranMs: number): void {
    if (ranMs < steadyMs) return;
    this.#deaths = 0;
    this.#restUntilMs = Number.NEGATIVE_INFINITY;
  }

  /** Whether this host may offer to host shards. */
  offers(nowMs: number): boolean {
    return nowMs >= this.#restUntilMs;
  }
}
