import { readdirSync, readFileSync } from "node:fs";

/** The sum over the process's threads. /proc/PID/stat counts in steps of 10 ms, which is too coarse for an idle process. */
export function processorNsOf(pid: number): number {
  const ofThread = (thread: string): number =>
    Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, "utf8"), 10);
  return readdirSync(`/proc/${pid}/task`).reduce((sum, thread) => sum + ofThread(thread), 0);
}
