/**
 * Whether this coordinator still leads. Every part of the leader checks it before it acts.
 *
 * Invariant: a leadership that has ended stays ended. A failed write ends it, because the leader then no longer knows
 * what the store holds.
 */

import { type Result, reject } from "../../core/api/result.ts";
import { type Dependencies, StoreFault } from "../dependencies.ts";

export const noLongerLeader = {
  code: "NOT_LEADER",
  message: "this coordinator no longer leads: retry",
} as const;

export class Leadership {
  readonly #dependencies: Pick<Dependencies, "leads" | "lost" | "clock">;
  readonly #beganMs: number;
  readonly #listeners = new Set<() => void>();
  #over = false;

  constructor(dependencies: Pick<Dependencies, "leads" | "lost" | "clock">) {
    this.#dependencies = dependencies;
    this.#beganMs = dependencies.clock.monotonicMs();
  }

  /** Time since this leadership began. */
  get ledMs(): number {
    return this.#dependencies.clock.monotonicMs() - this.#beganMs;
  }

  get stopped(): boolean {
    return this.#over;
  }

  /**
   * Checks the lease too: a process that was paused may resume long after its lease has expired. Call it before every
   * action.
   */
  isOver(): boolean {
    if (!this.#over && !this.#dependencies.leads()) this.lose("the lease has expired");
    return this.#over;
  }

  /** Calls back when this leadership ends. */
  onStop(listener: () => void): Disposable {
    this.#listeners.add(listener);
    return { [Symbol.dispose]: () => void this.#listeners.delete(listener) };
  }

  /** Ends the leadership. From now on nothing is sent or stored. */
  stop(): void {
    if (this.#over) return;
    this.#over = true;
    for (const listener of this.#listeners) listener();
  }

  /**
   * Ends the leadership and reports why. `nodeTerm`: term of a state that a node holds, if it is not lower than this
   * leader's.
   */
  lose(reason: string, nodeTerm?: bigint): void {
    if (this.#over) return;
    this.stop();
    this.#dependencies.lost(reason, nodeTerm);
  }

  /** Ends the leadership after a {@link StoreFault}. Throws any other error. */
  storeFailed<T>(error: unknown): Result<T> {
    if (!(error instanceof StoreFault)) throw error;
    this.lose(error.message);
    return reject({ code: "STORE_UNAVAILABLE", message: error.message });
  }
}
