/**
 * Load of a member, from 0 to 1: the utilization of the resource that will run out first.
 *
 * - `loop`: share of the time in which the event loop was busy. A tracker applies events and answers look-ups in one
 *   thread, so this measures what they cost and not how many there are.
 * - `host`: share of the host's processor time that was not idle. It includes processes that compete with the member,
 *   the member's own worker threads, the kernel's work on packets, and time that a hypervisor has stolen.
 * - `quota`: the same for the processor quota of the member's control group, such as a container, if it has one.
 * - `delay`: how long new work waits for the event loop, relative to {@link delayFullMs}. A loop that is stopped from
 *   outside (stolen time, swapping) is not busy, but can't serve either.
 */
import { type EventLoopUtilization, performance } from "node:perf_hooks";
import type { ServiceUse } from "../../runtime/baton-processes.ts";
import { isWithinGroup, processorQuota } from "../../runtime/processor-quota.ts";
import { busyShare, processorTimes } from "../../runtime/processor-times.ts";
import type { GossipConfig } from "../gossip/config.ts";
import { LoopDelay } from "./loop-delay.ts";

export const loadSources = ["loop", "host", "quota", "delay"] as const;
export type LoadSource = (typeof loadSources)[number];

export interface LoadSample {
  /** 0 to 1. */
  readonly loop: number;
  /** 0 to 1. */
  readonly host: number;
  /** 0 to 1. Absent without a quota. */
  readonly quota?: number;
  /** Average time that new work waits for the event loop. */
  readonly delayMs: number;
}

export interface Measurement extends LoadSample {
  /** Numbers of processors: what this process used, what the host has, and what the quota allows. */
  readonly processors: { readonly own: number; readonly host: number; readonly quota: number };
  /** The control group that has the quota. Absent without a quota. */
  readonly quotaGroup?: string;
}

/** What baton's processes on a host use, beside the measuring one. */
export interface BatonUse {
  /** Processors that the hosted tracker uses. It is in the control group of the measuring process. */
  readonly tracker: number;
  readonly services: readonly ServiceUse[];
}

/** Counts as full load: after this time, clients of look-ups ask another tracker. */
const delayFullMs = 250;
/** Half-life of a sample's weight. Gossip sends changes rarely, so a short burst must not cause one. */
const halfLifeMs = 5_000;
const usPerMs = 1_000;

/** A member with less load is far from an overload, and measures less often. Each sample covers all time since the last. */
const calmLoadMax = 0.2;

export function samplePeriodMs(load: number): number {
  return load < calmLoadMax ? 4_000 : 1_000;
}

export function loadOf({ loop, host, quota = 0, delayMs }: LoadSample, sources: readonly LoadSource[]): number {
  const shares: Record<LoadSource, number> = { loop, host, quota, delay: delayMs / delayFullMs };
  return Math.min(1, Math.max(0, ...sources.map((source) => shares[source])));
}

/**
 * The load that would remain without baton's processes, at the fuller one of host and quota. The other one does not
 * cause the load. In a container, both may also describe the same processors with different totals.
 */
export function applicationLoadOf(
  { host, quota = 0, quotaGroup = "/", processors }: Measurement,
  { tracker, services }: BatonUse,
  sources: readonly LoadSource[],
): number {
  const usedIn = (group: string): number =>
    services
      .filter((service) => isWithinGroup(service.group, group))
      .reduce((sum, service) => sum + service.processors, processors.own + tracker);
  const [fuller] = [
    { source: "quota", load: quota, baton: usedIn(quotaGroup) / processors.quota } as const,
    { source: "host", load: host, baton: usedIn("/") / processors.host } as const,
  ]
    .filter(({ source }) => sources.includes(source))
    .sort((a, b) => b.load - a.load);
  return fuller === undefined ? 0 : Math.max(0, fuller.load - fuller.baton);
}

/**
 * The application's least load, and its least part of the whole load. An overloaded member has about twice the load of the
 * others, so half of it makes the member busier than they are. Each change is gossiped, so the limits have a hysteresis.
 */
const causeLimits = { begin: { load: 0.25, part: 0.6 }, end: { load: 0.125, part: 0.5 } };

export function isApplicationCause(load: number, applicationLoad: number, wasCause: boolean): boolean {
  const limits = wasCause ? causeLimits.end : causeLimits.begin;
  return applicationLoad >= Math.max(limits.load, limits.part * load);
}

export function smoothed(before: number, load: number, elapsedMs: number): number {
  return load + (before - load) * 0.5 ** (elapsedMs / halfLifeMs);
}

/** The work of a start does not predict later load, so a process reports none for this long. */
export function warmUpMs({ loadIntervalMs }: GossipConfig): number {
  return loadIntervalMs / 3;
}

/** Smooths the samples of a member's load. Unlike a mean that begins at 0, it does not count the time before the start as idle. */
export class LoadAverage {
  #leftMs: number;
  #load = 0;
  /** The part of the smoothing's weight that samples have so far. */
  #weight = 0;

  constructor(config: GossipConfig) {
    this.#leftMs = warmUpMs(config);
  }

  get load(): number {
    return this.#weight === 0 ? 0 : Math.min(1, this.#load / this.#weight);
  }

  get isKnown(): boolean {
    return this.#leftMs <= 0 && this.#weight > 0;
  }

  add(sample: number, elapsedMs: number): void {
    const wasKnown = this.isKnown;
    this.#leftMs -= elapsedMs;
    this.#load = smoothed(this.#load, sample, elapsedMs);
    this.#weight = smoothed(this.#weight, 1, elapsedMs);
    if (wasKnown || !this.isKnown) return;
    // The mean may still contain the work of the start, and the sample may be a burst.
    this.#load = Math.min(this.load, sample);
    this.#weight = 1;
  }
}

/** Measures this process and its host between two calls of `sample`. */
export class LoadMeter implements Disposable {
  readonly #delay = new LoopDelay();
  #loop: EventLoopUtilization = performance.eventLoopUtilization();
  #host = processorTimes();
  #quota = processorQuota();
  #usage = process.cpuUsage();
  #atMs = performance.now();

  sample(): Measurement {
    const elapsedMs = Math.max(1, performance.now() - this.#atMs);
    this.#atMs = performance.now();
    const { user, system } = process.cpuUsage(this.#usage);
    this.#usage = process.cpuUsage();
    const { utilization } = performance.eventLoopUtilization(this.#loop);
    this.#loop = performance.eventLoopUtilization();
    const before = this.#host;
    this.#host = processorTimes();
    const delayMs = this.#delay.takeMs(utilization);
    const quota = this.#sampleQuota(elapsedMs);
    const processors = {
      own: (user + system) / usPerMs / elapsedMs,
      host: Math.max(1, this.#host.processors),
      quota: this.#quota?.processors ?? Number.POSITIVE_INFINITY,
    };
    return { loop: utilization, host: busyShare(before, this.#host), ...quota, delayMs, processors };
  }

  #sampleQuota(elapsedMs: number): Pick<Measurement, "quota" | "quotaGroup"> {
    const before = this.#quota;
    const after = processorQuota();
    this.#quota = after;
    if (after === undefined || before?.group !== after.group) return {};
    const quota = Math.min(1, (after.busyMs - before.busyMs) / elapsedMs / after.processors);
    return { quota, quotaGroup: after.group };
  }

  [Symbol.dispose](): void {
    this.#delay[Symbol.dispose]();
  }
}
