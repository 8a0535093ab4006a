/**
 * Measures the processor time of all processes of a test file, by samples of /proc. The kernel's sum for children would miss a
 * lab's services, which outlive their parents. A control group would change how Linux schedules them, and would miss containers.
 */
import { randomUUID } from "node:crypto";
import { existsSync, readdirSync } from "node:fs";
import { readKernelText } from "../../../src/runtime/kernel-text.ts";
import { kernelTickMs } from "../../../src/runtime/processor-times.ts";
import type { Demand } from "../schedule.ts";

export interface ProcessTimes {
  readonly parent: number;
  readonly ownMs: number;
  /** Of the children that have ended, and for which it has waited. */
  readonly childrenMs: number;
}

/** By process id. */
type Sample = ReadonlyMap<number, ProcessTimes>;

/** The meter misses at most this much at the end of a process for which no measured process waits. */
const sampleMs = 500;

/** The time of a process that has ended appears again at its ancestor, and must not count twice. */
export function usedBetweenMs(before: Sample, after: Sample): number {
  const countedMs = new Map<number, number>();
  for (const [pid, { parent, ownMs, childrenMs }] of before) {
    if (after.has(pid)) continue;
    let ancestor = parent;
    while (before.has(ancestor) && !after.has(ancestor)) ancestor = before.get(ancestor)?.parent ?? 0;
    countedMs.set(ancestor, (countedMs.get(ancestor) ?? 0) + ownMs + childrenMs);
  }
  let usedMs = 0;
  for (const [pid, now] of after) {
    const { ownMs = 0, childrenMs = 0 } = before.get(pid) ?? {};
    usedMs += now.ownMs - ownMs + Math.max(0, now.childrenMs - childrenMs - (countedMs.get(pid) ?? 0));
  }
  return usedMs;
}

/** The numbers of the fields are those of proc(5). The second field may contain spaces and brackets. */
function timesOf(pid: number): ProcessTimes | undefined {
  const text = readKernelText(`/proc/${pid}/stat`);
  if (text === "") return undefined;
  const fields = text.slice(text.lastIndexOf(")") + 2).split(" ");
  const at = (number: number): number => Number(fields[number - 3]);
  return { parent: at(4), ownMs: (at(14) + at(15)) * kernelTickMs, childrenMs: (at(16) + at(17)) * kernelTickMs };
}

export class Meter implements Disposable {
  /** Processes with this variable are measured, and so are their descendants. */
  readonly environment: { readonly TEST_METER: string } = { TEST_METER: randomUUID() };
  readonly #startMs = performance.now();
  readonly #timer = setInterval(() => this.#sample(), sampleMs).unref();
  /** How many samples have had each process. Older processes can't belong to the file, so they are never read. */
  #ages = new Map(processIds().map((pid) => [pid, Infinity]));
  #last: Sample = new Map();
  #processorMs = 0;

  read(): Demand {
    this.#sample();
    return { processorMs: this.#processorMs, durationMs: Math.ceil(performance.now() - this.#startMs) };
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
  }

  #sample(): void {
    this.#ages = new Map(processIds().map((pid) => [pid, (this.#ages.get(pid) ?? 0) + 1]));
    const sample = new Map<number, ProcessTimes>();
    for (const [pid, age] of this.#ages) {
      // A new process is examined twice, because its environment is empty during an exec.
      const times = this.#last.has(pid) || age <= 2 ? timesOf(pid) : undefined;
      if (times === undefined) continue;
      const isKnown = this.#last.has(pid) || this.#last.has(times.parent) || sample.has(times.parent);
      if (isKnown || readKernelText(`/proc/${pid}/environ`).includes(this.environment.TEST_METER))
        sample.set(pid, times);
    }
    this.#processorMs += usedBetweenMs(this.#last, sample);
    this.#last = sample;
  }
}

/** Ascending, so that parents usually come before their children. */
function processIds(): number[] {
  const names = existsSync("/proc") ? readdirSync("/proc") : [];
  return names
    .map(Number)
    .filter(Number.isInteger)
    .sort((one, other) => one - other);
}
