/**
 * Carries on the drains and resumes that the page has begun, as the commands do. So they wait for the same verdict, and move
 * the addresses back if clients fail. That lasts while the console runs, also after the page is closed.
 */
import { CallFailed } from "../../../src/cluster/rpc/client/failover.ts";
import type { Clock } from "../../../src/runtime/clock.ts";
import type { Board } from "../board.ts";

/** How long the page shows a failure. */
const shownMs = 10 * 60_000;

export class HostRuns implements Disposable {
  readonly #board: Pick<Board, "note">;
  readonly #clock: Clock;
  /** By instance. */
  readonly #ends = new Map<string, AbortController>();
  readonly #failures = new Map<string, string>();

  constructor(board: Pick<Board, "note">, clock: Clock) {
    this.#board = board;
    this.#clock = clock;
  }

  /** Ends the instance's earlier run. `end` is aborted to end this one. */
  follow(instance: string, end: AbortController, finish: () => Promise<unknown>): void {
    this.#ends.get(instance)?.abort();
    this.#ends.set(instance, end);
    this.#show(instance, undefined);
    void this.#run(instance, end.signal, finish).finally(() => {
      if (this.#ends.get(instance) !== end) return;
      this.#ends.delete(instance);
      this.#show(instance, undefined);
    });
  }

  [Symbol.dispose](): void {
    for (const end of this.#ends.values()) end.abort();
    this.#ends.clear();
  }

  async #run(instance: string, signal: AbortSignal, finish: () => Promise<unknown>): Promise<void> {
    try {
      await finish();
    } catch (error) {
      if (signal.aborted) return;
      const next = error instanceof CallFailed ? error.received.details["next"] : undefined;
      const text = error instanceof Error ? error.message : String(error);
      this.#show(instance, next === undefined ? text : `${text}. Next: ${next}`);
      await this.#clock.sleep(shownMs, signal).catch(() => undefined);
    }
  }

  #show(instance: string, failure: string | undefined): void {
    if (failure === undefined) this.#failures.delete(instance);
    else this.#failures.set(instance, failure);
    this.#board.note("failedRuns", Object.fromEntries(this.#failures));
  }
}
