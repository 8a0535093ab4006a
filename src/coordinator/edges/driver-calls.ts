/**
 * The leader's calls to drivers. They stay within each driver's rate, run one at a time for an address, and start only
 * while the lease is valid.
 */

import type { IpAddress } from "../../core/flow/address.ts";
import type { DriverOutcome, DriverRequest, DriverVerb } from "../../core/remap/edges/driver-contract.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Driver, Drivers } from "./driver.ts";

export interface DriverCallsParts {
  readonly drivers: Drivers;
  readonly clock: Clock;
  readonly leads: () => boolean;
  /** Aborts when the term ends. */
  readonly signal: AbortSignal;
}

const minuteMs = 60_000;

export class DriverCalls {
  readonly #parts: DriverCallsParts;
  /** By edge: the starts of the calls of the last minute, oldest first. */
  readonly #startedMs = new Map<string, number[]>();
  /** By edge: until when its provider has asked for a pause. */
  readonly #pausedUntilMs = new Map<string, number>();
  readonly #last = new Map<IpAddress, Promise<unknown>>();

  constructor(parts: DriverCallsParts) {
    this.#parts = parts;
  }

  get drivers(): Drivers {
    return this.#parts.drivers;
  }

  /** Whether a call that is not urgent may start now. Such calls leave half of the rate to the others. */
  hasRoom(edge: string): boolean {
    const driver = this.drivers.get(edge);
    return driver === undefined || this.#delayMs(edge, Math.ceil(driver.callsPerMinute / 2)) <= 0;
  }

  /** Undefined if `isWanted` is false when it is the call's turn. Throws when the term ends. */
  async call<Verb extends DriverVerb>(
    edge: string,
    verb: Verb,
    request: DriverRequest<Verb>,
    isWanted: () => boolean = () => true,
  ): Promise<DriverOutcome<Verb> | undefined> {
    const driver = this.drivers.get(edge);
    if (driver === undefined) return { refused: `the leading coordinator has no driver ${edge}: add it to its edges` };
    const run = async (): Promise<DriverOutcome<Verb> | undefined> => {
      if (!(await this.#turn(edge, driver, isWanted))) return undefined;
      const { clock, signal } = this.#parts;
      const outcome: DriverOutcome<DriverVerb> = await driver.call(verb, request, signal);
      if ("retryAfterMs" in outcome) this.#pausedUntilMs.set(edge, clock.monotonicMs() + outcome.retryAfterMs);
      return outcome as DriverOutcome<Verb>;
    };
    const { address } = request;
    const call = this.#last.get(address)?.then(run) ?? run();
    this.#last.set(address, call);
    try {
      return await call;
    } finally {
      if (this.#last.get(address) === call) this.#last.delete(address);
    }
  }

  async #turn(edge: string, { callsPerMinute }: Driver, isWanted: () => boolean): Promise<boolean> {
    const { clock, leads, signal } = this.#parts;
    while (this.#delayMs(edge, callsPerMinute) > 0) await clock.sleep(this.#delayMs(edge, callsPerMinute), signal);
    if (!leads() || !isWanted()) return false;
    const nowMs = clock.monotonicMs();
    const recent = (this.#startedMs.get(edge) ?? []).filter((startedMs) => nowMs - startedMs < minuteMs);
    this.#startedMs.set(edge, [...recent, nowMs]);
    return true;
  }

  #delayMs(edge: string, callsMax: number): number {
    const nowMs = this.#parts.clock.monotonicMs();
    const oldestMs = this.#startedMs.get(edge)?.at(-callsMax) ?? Number.NEGATIVE_INFINITY;
    return Math.max(oldestMs + minuteMs, this.#pausedUntilMs.get(edge) ?? nowMs) - nowMs;
  }
}
