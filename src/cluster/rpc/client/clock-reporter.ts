/**
 * Tells all coordinators this node's time while it may differ from theirs, so that each can name the difference.
 * Coordinators always tell each other, because the nodes may all use one of them.
 */

import { clocksDiffer } from "../../../core/api/status.ts";
import { stepDetector, systemClock } from "../../../runtime/clock.ts";
import { everyPulse } from "../../../runtime/pulse.ts";
import type { Identity } from "../../authority/identity.ts";
import { compareClock, exchangeIntervalMs } from "../clock-exchange.ts";
import { hasCause } from "./failover.ts";

const lookMs = 2_000;

export class ClockReporter implements Disposable {
  readonly #identity: Identity;
  readonly #endpoints: () => readonly string[];
  readonly #hasStepped = stepDetector(systemClock);
  readonly #end = new AbortController();
  readonly #timer = everyPulse(systemClock, lookMs, () => this.#look());
  #isInDoubt = false;
  /** Monotonic. */
  #dueAtMs = 0;

  constructor(identity: Identity, endpoints: () => readonly string[]) {
    this.#identity = identity;
    this.#endpoints = endpoints;
  }

  /** `nowMs`: the time in a coordinator's answer. */
  noteAnswer(nowMs: bigint | undefined): void {
    this.#setDoubt(nowMs !== undefined && clocksDiffer(Date.now() - Number(nowMs)));
  }

  noteFailure(error: unknown): void {
    if (hasCause(error, "clock")) this.#setDoubt(true);
  }

  [Symbol.dispose](): void {
    this.#timer[Symbol.dispose]();
    this.#end.abort();
  }

  /** The end of a doubt is reported too. */
  #setDoubt(isInDoubt: boolean): void {
    if (isInDoubt !== this.#isInDoubt) this.#report();
    this.#isInDoubt = isInDoubt;
  }

  #look(): void {
    const isWanted = this.#isInDoubt || this.#identity.subject.role === "coordinator";
    if (this.#hasStepped() || (isWanted && systemClock.monotonicMs() >= this.#dueAtMs)) this.#report();
  }

  #report(): void {
    this.#dueAtMs = systemClock.monotonicMs() + exchangeIntervalMs;
    // Other calls report an identity that can't be used.
    for (const endpoint of this.#endpoints())
      compareClock(endpoint, this.#identity, this.#end.signal).catch(() => undefined);
  }
}
