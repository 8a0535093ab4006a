/**
 * Calls the services that this process needs, and reports those that it can't reach. While they answer, it wakes once in a round,
 * at a pulse. It calls a service that has failed again and again, until it answers.
 */

import { type PathFault, type Unreached, unreachedMax } from "../../core/api/reach.ts";
import { afterCall, type Evidence, noEvidence } from "../../core/reach/evidence.ts";
import { type Need, roundMs, spareRounds } from "../../core/reach/needs.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { everyPulse } from "../../runtime/pulse.ts";
import { isAbort } from "../../runtime/retry.ts";

/** Calls one service. It may keep its connection until it is disposed. */
export interface ServiceCaller extends Disposable {
  /** Undefined: the service has answered. Ends within seconds, and throws only the abort reason. */
  call(need: Need, signal: AbortSignal): Promise<PathFault | undefined>;
}

export interface ReachWatchOptions {
  /** The most important ones first. It is asked in each round, and before each repeated call. */
  needs(): readonly Need[];
  callerOf(need: Need): ServiceCaller;
  onChange?(): void;
  readonly clock: Clock;
  readonly log: Pick<Logger, "info" | "warn" | "error">;
}

interface Watched {
  need: Need;
  evidence: Evidence;
  isCalling: boolean;
  readonly caller: ServiceCaller;
  readonly end: AbortController;
}

const retryMs = 1_000;
/** A timer of this period that comes twice as late shows that this process had no processor. */
const stallLookMs = 1_000;

export class ReachWatch implements Disposable {
  readonly #options: ReachWatchOptions;
  readonly #pulses: Disposable;
  #watched = new Map<string, Watched>();
  #unreached: readonly Unreached[] = [];
  #round = 0;
  #isDisposed = false;

  constructor(options: ReachWatchOptions) {
    this.#options = options;
    this.#pulses = everyPulse(options.clock, roundMs, () => this.#beginRound());
  }

  get unreached(): readonly Unreached[] {
    return this.#unreached;
  }

  /** Reads the needs now, and calls the new ones that are due in every round. */
  refresh(): void {
    if (this.#isDisposed) return;
    const before = this.#watched;
    this.#watched = new Map();
    for (const need of this.#options.needs()) {
      const key = `${need.service} ${need.endpoint}`;
      const known = this.#watched.get(key) ?? before.get(key);
      const watched = known ?? this.#open(need);
      watched.need = need;
      before.delete(key);
      this.#watched.set(key, watched);
      if (known === undefined && need.rounds === 1) this.#check(watched);
    }
    for (const watched of before.values()) close(watched);
    this.#report();
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true;
    this.#pulses[Symbol.dispose]();
    for (const watched of this.#watched.values()) close(watched);
  }

  #open(need: Need): Watched {
    const caller = this.#options.callerOf(need);
    return { need, caller, evidence: noEvidence, isCalling: false, end: new AbortController() };
  }

  #beginRound(): void {
    this.refresh();
    let turn = this.#round++;
    for (const watched of this.#watched.values()) if (turn++ % watched.need.rounds === 0) this.#check(watched);
  }

  #check(watched: Watched): void {
    if (watched.isCalling) return;
    watched.isCalling = true;
    void this.#callUntilAnswered(watched)
      .catch((error: unknown) => {
        if (!isAbort(error, watched.end.signal)) this.#options.log.error({ error }, "could not call a service");
      })
      .finally(() => {
        watched.isCalling = false;
      });
  }

  async #callUntilAnswered(watched: Watched): Promise<void> {
    const { signal } = watched.end;
    for (;;) {
      await this.#call(watched);
      this.#report();
      if (watched.evidence.failures === 0) return;
      await this.#options.clock.sleep(retryMs * Math.ceil(watched.need.rounds / spareRounds), signal);
      this.refresh();
      signal.throwIfAborted();
    }
  }

  async #call(watched: Watched): Promise<void> {
    const { clock } = this.#options;
    const { need, caller, end } = watched;
    const beganMs = clock.monotonicMs();
    let [lookedMs, hasStalled] = [beganMs, false];
    const look = (): void => {
      hasStalled ||= clock.monotonicMs() - lookedMs > 2 * stallLookMs;
      lookedMs = clock.monotonicMs();
    };
    using _looks = clock.every(stallLookMs, look);
    const fault = await caller.call(need, end.signal);
    look();
    // The answer may have waited unread.
    if (fault !== undefined && hasStalled) return;
    watched.evidence = afterCall(watched.evidence, need, { beganMs, endedMs: lookedMs, fault });
  }

  #report(): void {
    const { log, onChange } = this.#options;
    const unreached = [...this.#watched.values()]
      .flatMap(({ need: { service, endpoint }, evidence: { fault } }) => (fault ? { service, endpoint, fault } : []))
      .slice(0, unreachedMax);
    if (this.#isDisposed || JSON.stringify(unreached) === JSON.stringify(this.#unreached)) return;
    this.#unreached = unreached;
    if (unreached.length > 0) log.warn({ unreached }, "can't reach these services");
    else log.info("reaches all services that it needs again");
    onChange?.();
  }
}

function close({ end, caller }: Watched): void {
  end.abort(new Error("the service is no longer needed"));
  caller[Symbol.dispose]();
}
