/**
 * Load of a member, from 0 to 1: the utilization of the resource that will run out first.
 *
 * - `loop`: share of the time in which the event loop was busy. A tracker applies events and answers look-ups in one
 *   thread, so this measures what they cost and not how many there are.
 * - `host`: share of the processor time that all processes on the host used. It includes processes that compete with
 *   the member, and the member's own worker threads.
 * - `delay`: how long new work waits for the event loop, relative to {@link delayFullMs}. A loop that is stopped from
 *   outside (stolen time, swapping) is not busy, but can't serve either.
 */
import { type EventLoopUtilization, type IntervalHistogram, monitorEventLoopDelay, performance } from "node:perf_hooks";
import { busyShare, processorTimes } from "../../runtime/processor-times.ts";

export const loadSources = ["loop", "host", "delay"] as const;
export type LoadSource = (typeof loadSources)[number];

export interface LoadSample {
  /** 0 to 1. */
  readonly loop: number;
  /** 0 to 1. */
  readonly host: number;
  /** Average time that new work waits for the event loop. */
  readonly delayMs: number;
}

/** Counts as full load: after this time, clients of look-ups ask another tracker. */
const delayFullMs = 250;
/** Half-life of a sample's weight. Gossip sends at most two changes a minute, so a short burst must not cause one. */
const halfLifeMs = 5_000;
const resolutionMs = 10;
const nsPerMs = 1_000_000;

export function loadOf({ loop, host, delayMs }: LoadSample, sources: readonly LoadSource[]): number {
  const shares: Record<LoadSource, number> = { loop, host, delay: delayMs / delayFullMs };
  return Math.min(1, Math.max(0, ...sources.map((source) => shares[source])));
}

export function smoothed(before: number, load: number, elapsedMs: number): number {
  return load + (before - load) * 0.5 ** (elapsedMs / halfLifeMs);
}

/** Measures this process and its host between two calls of `sample`. */
export class LoadMeter implements Disposable {
  readonly #delays = monitorEventLoopDelay({ resolution: resolutionMs });
  #loop: EventLoopUtilization = performance.eventLoopUtilization();
  #host = processorTimes();

  constructor() {
    this.#delays.enable();
  }

  sample(): LoadSample {
    const { utilization } = performance.eventLoopUtilization(this.#loop);
    this.#loop = performance.eventLoopUtilization();
    const before = this.#host;
    this.#host = processorTimes();
    const delayMs = waitMs(this.#delays);
    this.#delays.reset();
    return { loop: utilization, host: busyShare(before, this.#host), delayMs };
  }

  [Symbol.dispose](): void {
    this.#delays.disable();
  }
}

/**
 * The histogram holds the times between turns of the loop. Work that arrives in a turn of length d waits d/2 on
 * average, and the probability of arriving in that turn is proportional to d. The average wait is the mean of d²
 * divided by twice the mean of d. The turns of an idle loop are as long as the histogram's resolution, so half of that
 * is subtracted.
 */
function waitMs({ count, mean, stddev }: IntervalHistogram): number {
  if (count === 0) return 0;
  return (mean ** 2 + stddev ** 2) / (2 * mean) / nsPerMs - resolutionMs / 2;
}
