/** What this host has used of its processors. */
import { readKernelText } from "./kernel-text.ts";

/** Sums over all processors since the host's start. */
export interface ProcessorTimes {
  readonly processors: number;
  /** Includes the kernel's work on packets, and the time that a hypervisor has given to other machines. */
  readonly busyMs: number;
  /** Includes waits for a disk. */
  readonly idleMs: number;
}

/** The unit of the times in /proc. Linux fixes it at 100 a second (USER_HZ). */
export const kernelTickMs = 10;

/** All values are 0 if the file can't be read. `os.cpus()` would leave out softirq and stolen time. */
export function processorTimes(file = "/proc/stat"): ProcessorTimes {
  const text = readKernelText(file);
  const ticks = /^cpu +(.*)$/m.exec(text)?.[1]?.split(" ").map(Number) ?? [];
  // The further columns count the time of guests, which `user` and `nice` already include.
  const [user = 0, nice = 0, system = 0, idle = 0, iowait = 0, irq = 0, softirq = 0, steal = 0] = ticks;
  return {
    processors: text.match(/^cpu\d+ /gm)?.length ?? 0,
    busyMs: (user + nice + system + irq + softirq + steal) * kernelTickMs,
    idleMs: (idle + iowait) * kernelTickMs,
  };
}

/** From 0 to 1. It is 0 if the kernel has counted no time between the readings. */
export function busyShare(before: ProcessorTimes, after: ProcessorTimes): number {
  const busyMs = Math.max(0, after.busyMs - before.busyMs);
  // The kernel's count of waits for a disk can decrease.
  const totalMs = busyMs + Math.max(0, after.idleMs - before.idleMs);
  return totalMs > 0 ? busyMs / totalMs : 0;
}

/** The average number of processors that had nothing to do. */
export function idleProcessors(before: ProcessorTimes, after: ProcessorTimes, elapsedMs: number): number {
  return Math.min(after.processors, (after.idleMs - before.idleMs) / elapsedMs);
}
