/**
 * Reports every second how many of a source's old connections work, and how many are stalled (SPEC R20). The coordinator
 * judges these numbers together with the counters of both ends of the channel.
 */
import type { IpAddress } from "../../core/flow/address.ts";
import type { FlowScope } from "../../core/flow/observe.ts";
import {
  type EntryTimeouts,
  type ProgressCounts,
  ProgressMeter,
  type SocketProgress,
  type TranslatedEntry,
} from "../../core/flow/progress.ts";
import type { ProgressReport } from "../../core/node/status.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { WorkCost } from "../../runtime/work-cost.ts";
import { flowScopeOf, type ServedAddress } from "./served-address.ts";

export interface ProgressWatchParts {
  sockets(own: IpAddress, flowScope: FlowScope, signal: AbortSignal): Promise<readonly SocketProgress[]>;
  entries(own: IpAddress, flowScope: FlowScope, signal: AbortSignal): Promise<readonly TranslatedEntry[]>;
  entryTimeouts(): EntryTimeouts;
  /** Lets these private addresses share one listing of the sockets. */
  share?(addresses: readonly IpAddress[]): Disposable;
  /** Whether the last listing of the address had translated connections. */
  translates(address: IpAddress): boolean;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly log: Logger;
}

/** The agent's ticks are 250 ms apart, so this is every fourth one. */
const intervalMs = 900;
/** Largest share of the time that sampling may take, for all addresses together. */
const samplingShare = 0.05;
/** A sample that took longer has mostly waited for other work, which must not delay the next one. */
const sampleCostMaxMs = 100;

interface Watch {
  readonly generation: bigint;
  readonly meter: ProgressMeter;
  counts?: ProgressCounts;
}

export class ProgressWatch implements Disposable {
  readonly #parts: ProgressWatchParts;
  readonly #closed = new AbortController();
  readonly #cost = new WorkCost();
  #watches: ReadonlyMap<IpAddress, Watch> = new Map();
  #sequence = 0;
  #reportDueMs = 0;
  #samplingDueMs = 0;
  #sampling: Promise<void> | undefined;

  constructor(parts: ProgressWatchParts) {
    this.#parts = parts;
  }

  /** Starts the samples that are due. Returns whether a report is due. */
  count(draining: readonly ServedAddress[]): boolean {
    this.#watches = new Map(draining.map((address) => [address.address, this.#watchOf(address)]));
    if (draining.length === 0) return false;
    const nowMs = this.#parts.clock.monotonicMs();
    if (nowMs >= this.#samplingDueMs)
      this.#sampling ??= this.#sampleAll(draining).finally(() => {
        this.#sampling = undefined;
      });
    if (nowMs < this.#reportDueMs) return false;
    this.#reportDueMs = nowMs + intervalMs;
    this.#sequence++;
    return true;
  }

  reports(): readonly ProgressReport[] {
    return [...this.#watches].flatMap(([address, { generation, counts }]) =>
      counts === undefined ? [] : [{ address, generation, sequence: this.#sequence, ...counts }],
    );
  }

  [Symbol.dispose](): void {
    this.#closed.abort(new Error("the agent is stopping"));
  }

  #watchOf({ address, generation }: ServedAddress): Watch {
    const known = this.#watches.get(address);
    return known?.generation === generation ? known : { generation, meter: new ProgressMeter() };
  }

  async #sampleAll(addresses: readonly ServedAddress[]): Promise<void> {
    const { clock, log } = this.#parts;
    const startMs = clock.monotonicMs();
    try {
      using _ = this.#parts.share?.(addresses.map((address) => address.private));
      const timeouts = this.#parts.entryTimeouts();
      for (const address of addresses) await this.#sample(address, timeouts);
    } catch (error) {
      if (!this.#closed.signal.aborted) log.error({ error }, "could not sample the progress of connections");
    }
    const costMs = Math.min(clock.monotonicMs() - startMs, sampleCostMaxMs * addresses.length);
    this.#samplingDueMs = startMs + this.#cost.periodMs(costMs, samplingShare, intervalMs);
    // The next tick reports the result.
    this.#reportDueMs = 0;
  }

  async #sample(address: ServedAddress, timeouts: EntryTimeouts): Promise<void> {
    const parts = this.#parts;
    const watch = this.#watchOf(address);
    const from = [address.private, flowScopeOf(address), this.#closed.signal] as const;
    const sockets = await parts.sockets(...from);
    const entries = parts.translates(address.address) ? await parts.entries(...from) : [];
    watch.counts = watch.meter.note(sockets, entries, timeouts, parts.clock.monotonicMs());
  }
}
