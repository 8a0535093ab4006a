/**
 * Runs the hosted tracker while it is needed, and at no other time.
 *
 * It is needed while the newest epoch assigns it a shard, and until it has handed over all its copies.
 */
import { performance } from "node:perf_hooks";
import { systemClock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { News } from "../../runtime/pulse.ts";
import { isAbort, sleep } from "../../runtime/retry.ts";
import type { HostedReport } from "../../tracker/hosted-protocol.ts";
import { Restarts } from "./restarts.ts";
import type { TrackerData } from "./tracker-data.ts";
import type { TrackerProcess } from "./tracker-process.ts";

/** Shards that the newest epoch assigns to this host. `epoch` is undefined if none is known. */
export interface Named {
  readonly epoch: bigint | undefined;
  readonly shards: readonly number[];
}

export type RunningTracker = Pick<TrackerProcess, "pid" | "report" | "ended" | typeof Symbol.asyncDispose>;

export interface TrackerKeeperOptions {
  readonly named: () => Named;
  readonly data: TrackerData;
  readonly start: (onReport: () => void) => RunningTracker;
  /** Called when something that this host reports may have changed. */
  readonly onChange: () => void;
  readonly patience?: Patience;
  readonly log: Logger;
}

export interface Patience {
  /** A tracker that sends no report for longer is stopped and counts as dead. */
  readonly silentMaxMs: number;
  /** The same before the first report, because the tracker may have to load a large database. */
  readonly firstReportMaxMs: number;
}

const usualPatience: Patience = { silentMaxMs: 30_000, firstReportMaxMs: 300_000 };
/** Interval of checks when nothing else triggers one. */
const lookMs = 1_000;

export class TrackerKeeper {
  readonly restarts = new Restarts();
  readonly #options: TrackerKeeperOptions;
  #process: RunningTracker | undefined;
  #startedMs = 0;
  readonly #news = new News();

  constructor(options: TrackerKeeperOptions) {
    this.#options = options;
  }

  /** The tracker's last report; undefined if it does not run or has not reported yet. */
  get report(): HostedReport | undefined {
    return this.#process?.report;
  }

  get pid(): number | undefined {
    return this.#process?.pid;
  }

  /** Whether no shard is assigned, no tracker runs, and no data is on disk. */
  get isIdle(): boolean {
    const { named, data } = this.#options;
    return named().shards.length === 0 && this.#process === undefined && !data.exists();
  }

  get isNeeded(): boolean {
    const { named, data } = this.#options;
    return isNeeded(named(), data.exists(), this.report);
  }

  get offers(): boolean {
    return this.restarts.offers(performance.now());
  }

  /** Call it when there is a new epoch. */
  look(): void {
    this.#news.notify();
  }

  /** Runs until the signal aborts, and stops the tracker before it returns. */
  async run(signal: AbortSignal): Promise<void> {
    try {
      for (;;) {
        if (this.isNeeded) await this.#live(signal);
        else await this.#wait(signal);
      }
    } catch (error) {
      if (!isAbort(error, signal)) throw error;
    }
  }

  async #live(signal: AbortSignal): Promise<void> {
    const { log, onChange } = this.#options;
    this.#startedMs = performance.now();
    const how = (await this.#serve(signal)) ?? (await this.#clear());
    const ranMs = performance.now() - this.#startedMs;
    if (how === undefined) {
      log.info("stopped the hosted tracker, because it holds no shards any more");
      onChange();
      return;
    }
    const waitMs = this.restarts.died(ranMs, performance.now());
    log.error({ how, ranMs: Math.round(ranMs), waitMs }, "the hosted tracker has died: starting it again");
    onChange();
    await sleep(waitMs, signal);
  }

  /** Runs one process until it dies or is no longer needed. Returns how it died. */
  async #serve(signal: AbortSignal): Promise<string | undefined> {
    const { start, log, onChange, patience = usualPatience } = this.#options;
    let how: string | undefined;
    let reportedMs = performance.now();
    let patienceMs = patience.firstReportMaxMs;
    try {
      await using tracker = start(() => {
        reportedMs = performance.now();
        patienceMs = patience.silentMaxMs;
        this.#noteReport();
      });
      this.#process = tracker;
      this.#options.data.noteUse();
      void tracker.ended.then((ending) => {
        how = ending;
        this.#news.notify();
      });
      log.info({ pid: tracker.pid, ...logged(this.#options.named()) }, "started the hosted tracker");
      onChange();
      while (how === undefined && this.isNeeded) {
        if (performance.now() - reportedMs > patienceMs) return `it has sent no report for ${patienceMs} ms`;
        await this.#wait(signal);
      }
      return how;
    } catch (error) {
      if (isAbort(error, signal)) throw error;
      // For example, there may be no memory for another process.
      return `not started: ${error instanceof Error ? error.message : String(error)}`;
    } finally {
      this.#process = undefined;
    }
  }

  /** Removes the data of a tracker that is no longer needed. Returns why that failed. */
  async #clear(): Promise<string | undefined> {
    try {
      await this.#options.data.remove();
      return undefined;
    } catch (error) {
      return `its data can't be removed: ${error instanceof Error ? error.message : String(error)}`;
    }
  }

  #noteReport(): void {
    this.restarts.runs(performance.now() - this.#startedMs);
    this.#options.onChange();
    this.#news.notify();
  }

  /** Waits until something changes or the next regular check is due. */
  #wait(signal: AbortSignal): Promise<void> {
    return this.#news.waitOrPulse(systemClock, lookMs, signal);
  }
}

/**
 * Whether the tracker must run. `hasData`: there is data on disk. A report that the tracker holds no copies counts only
 * if it follows the newest epoch. While no epoch is known, existing data is kept.
 */
export function isNeeded(named: Named, hasData: boolean, report: HostedReport | undefined): boolean {
  if (named.shards.length > 0) return true;
  if (!hasData) return false;
  if (report === undefined || named.epoch === undefined) return true;
  if (report.shards.length > 0 || report.epoch === undefined || report.epoch < named.epoch) return true;
  // A tracker that could not load its data does not know all of its copies.
  return report.notReady.length > 0;
}

function logged({ epoch, shards }: Named): object {
  return { epoch: epoch === undefined ? undefined : Number(epoch), shards: shards.length };
}
