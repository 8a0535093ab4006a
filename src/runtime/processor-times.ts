/** What all programs of this host have used of its processors. */
import { cpus } from "node:os";

/** Sums over all processors since the host's start. */
export interface ProcessorTimes {
  readonly processors: number;
  readonly busyMs: number;
  readonly idleMs: number;
}

export function processorTimes(): ProcessorTimes {
  const all = cpus().map(({ times }) => times);
  return {
    processors: all.length,
    busyMs: all.reduce((sum, { user, nice, sys, irq }) => sum + user + nice + sys + irq, 0),
    idleMs: all.reduce((sum, { idle }) => sum + idle, 0),
  };
}

/** From 0 to 1. It is 0 if the kernel has counted no time between the readings. */
export function busyShare(before: ProcessorTimes, after: ProcessorTimes): number {
  const busyMs = after.busyMs - before.busyMs;
  const totalMs = busyMs + after.idleMs - before.idleMs;
  return totalMs > 0 ? busyMs / totalMs : 0;
}

/** The average number of processors that had nothing to do. */
export function idleProcessors(before: ProcessorTimes, after: ProcessorTimes, elapsedMs: number): number {
  return Math.min(after.processors, (after.idleMs - before.idleMs) / elapsedMs);
}
