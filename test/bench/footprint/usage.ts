/** What a group of processes uses, by the kernel's accounts. */
import { readdirSync, readFileSync } from "node:fs";
import { runCommand } from "../../../services/lab/command.ts";
import { readKernelText } from "../../../src/runtime/kernel-text.ts";
import { processorNsOf } from "../cost/process-time.ts";

export interface Usage {
  /** The proportional set size at the end. */
  readonly memoryBytes: number;
  readonly processors: number;
  /** Of all threads. */
  readonly wakeUpsPerSecond: number;
  /** The kernel counts a shared block of the file system for the process that changes it first, so this varies at rest. */
  readonly writtenBytesPerSecond: number;
}

const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);
const field = (file: string, name: string): number =>
  Number(new RegExp(`^${name}:\\s*(\\d+)`, "m").exec(readFileSync(file, "utf8"))?.[1]);
const wakeUpsOf = (pid: number): number =>
  sum(readdirSync(`/proc/${pid}/task`).map((id) => field(`/proc/${pid}/task/${id}/status`, "voluntary_ctxt_switches")));

/** Returns a function that says what the processes have used since this call. */
export function meterUsage(pids: readonly number[]): () => Usage {
  const beganMs = performance.now();
  const rateOf = (read: (pid: number) => number): (() => number) => {
    const before = sum(pids.map(read));
    return () => ((sum(pids.map(read)) - before) * 1_000) / (performance.now() - beganMs);
  };
  const processorNs = rateOf(processorNsOf);
  const wakeUps = rateOf(wakeUpsOf);
  const written = rateOf((pid) => field(`/proc/${pid}/io`, "write_bytes"));
  return () => ({
    processors: processorNs() / 1e9,
    wakeUpsPerSecond: wakeUps(),
    writtenBytesPerSecond: written(),
    memoryBytes: 1_024 * sum(pids.map((pid) => field(`/proc/${pid}/smaps_rollup`, "Pss"))),
  });
}

export function totalOf(parts: readonly Usage[]): Usage {
  const total = (key: keyof Usage): number => sum(parts.map((part) => part[key]));
  return {
    memoryBytes: total("memoryBytes"),
    processors: total("processors"),
    wakeUpsPerSecond: total("wakeUpsPerSecond"),
    writtenBytesPerSecond: total("writtenBytesPerSecond"),
  };
}

/** By service, its command line. An agent's tracker is called `tracker` too. */
const commandLines = {
  coordinator: /main\.[jt]s\0coordinator\0/,
  "nats-server": /nats-server\0/,
  tracker: /main\.[jt]s\0tracker\0|hosted-main\.[jt]s/,
  agent: /main\.[jt]s\0agent\0/,
} as const;

/** The processes of each service that runs in the namespace. */
export async function servicesIn(namespace: string): Promise<(readonly [string, number[]])[]> {
  const pids = (await runCommand("ip", ["netns", "pids", namespace])).trim().split("\n").map(Number);
  return Object.entries(commandLines)
    .map(([name, line]) => [name, pids.filter((pid) => line.test(readKernelText(`/proc/${pid}/cmdline`)))] as const)
    .filter(([, found]) => found.length > 0);
}
