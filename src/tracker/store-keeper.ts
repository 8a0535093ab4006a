/**
 * Keeps a tracker running through faults of its database.
 *
 * While the database can't be written, the tracker applies no messages. It answers from the data committed before, and
 * later barriers are not reached. When the database works again, all shards are reloaded from it, so the tables in
 * memory are never ahead of the disk.
 */
import { diskFaultIn } from "../runtime/disk-fault.ts";
import type { Logger } from "../runtime/log.ts";
import { retry, sleep } from "../runtime/retry.ts";
import { DatabaseFault, type StoreFaultKind } from "./database-fault.ts";

/** The part of {@link FlowStore} that is used here. */
export interface FaultyStore {
  reopen(): Promise<void>;
  discard(): Promise<void>;
}

/** The part of {@link Tracker} that is used here. */
export interface Follower {
  load(): Promise<void>;
  run(signal: AbortSignal): Promise<void>;
}

export interface StoreKeeperOptions {
  readonly store: FaultyStore;
  readonly tracker: Follower;
  readonly log: Logger;
  /** Called once for each new kind of fault, for the metrics. */
  readonly onFault: (kind: StoreFaultKind) => void;
}

const retryInitialMs = 200;
const retryMaxMs = 5_000;
/** A run of at least this length resets the delay before the next retry. */
const steadyMs = 10_000;

export class StoreKeeper {
  readonly #options: StoreKeeperOptions;
  #fault: DatabaseFault | undefined;

  constructor(options: StoreKeeperOptions) {
    this.#options = options;
  }

  /** Why messages can't be stored now; undefined if they can. */
  get failure(): string | undefined {
    return this.#fault?.message;
  }

  /**
   * Opens the database and loads the shards, before the tracker answers calls. Leaves a full or read-only disk to
   * {@link run}, which retries, and throws all other faults.
   */
  async begin(): Promise<void> {
    try {
      await this.#openAndLoad();
      this.#fault = undefined;
    } catch (error) {
      if (!(error instanceof DatabaseFault) || (error.kind !== "full" && diskFaultIn(error.message) === undefined))
        throw error;
      this.#note(error);
    }
  }

  /** Follows the stream until the signal aborts, and recovers from faults of the database. */
  async run(signal: AbortSignal): Promise<void> {
    let pauseMs = retryInitialMs;
    while (!signal.aborted) {
      if (this.#fault !== undefined) await this.#recover(signal);
      const beganMs = performance.now();
      try {
        await this.#options.tracker.run(signal);
      } catch (error) {
        if (!(error instanceof DatabaseFault)) throw error;
        this.#note(error);
        // On a nearly full disk, reopening the database can succeed although the next write fails again.
        pauseMs = performance.now() - beganMs < steadyMs ? Math.min(2 * pauseMs, retryMaxMs) : retryInitialMs;
        await sleep(pauseMs, signal).catch(() => undefined);
      }
    }
  }

  async #recover(signal: AbortSignal): Promise<void> {
    await retry(() => this.#openAndLoad(), {
      signal,
      initialMs: retryInitialMs,
      maxMs: retryMaxMs,
      onError: (error) => {
        if (!(error instanceof DatabaseFault)) throw error;
        this.#note(error);
      },
    });
    this.#fault = undefined;
    this.#options.log.info("the database works again");
  }

  async #openAndLoad(): Promise<void> {
    const { store, tracker } = this.#options;
    if (this.#fault?.kind !== "damaged") {
      try {
        await store.reopen();
        return await tracker.load();
      } catch (error) {
        if (!(error instanceof DatabaseFault) || error.kind !== "damaged") throw error;
        this.#note(error);
      }
    }
    await store.discard();
    await tracker.load();
  }

  /** Logs and counts a fault once for each kind, not at every retry. */
  #note(fault: DatabaseFault): void {
    const known = this.#fault?.kind === fault.kind;
    this.#fault = fault;
    if (known) return;
    this.#options.onFault(fault.kind);
    this.#options.log.error({ kind: fault.kind, error: fault }, "the database failed");
  }
}
