/** Asks the running keepalived for the states of its instances. A backup sends no packet, so nothing else shows its state. */
import { lstatSync, readFileSync, rmSync } from "node:fs";
import type { Clock } from "../../runtime/clock.ts";
import { keepalivedPids } from "./host-source.ts";

const dumpMaxMs = 1_000;
const pollMs = 50;

/** The names of the instances in the state FAULT. Pure. */
export function faultyInstancesIn(dump: string): string[] {
  return dump
    .split(/^ VRRP Instance = /m)
    .slice(1)
    .filter((text) => /^ +State = (\w+)/m.exec(text)?.[1] === "FAULT")
    .flatMap((text) => text.split("\n", 1));
}

/** Undefined if keepalived does not tell. At SIGUSR1 it writes its state into a file (man 8 keepalived). */
export async function readFaultyInstances(clock: Clock, signal: AbortSignal): Promise<string[] | undefined> {
  try {
    const pids = keepalivedPids();
    const parentOf = (pid: number): number =>
      Number(/^PPid:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1]);
    // A keepalived that has started its children handles the signal.
    const [main, another] = pids.filter(
      (pid) => !pids.includes(parentOf(pid)) && pids.some((child) => parentOf(child) === pid),
    );
    if (main === undefined || another !== undefined) return undefined;
    const path = `/proc/${main}/root/tmp/keepalived.data`;
    const before = lstatSync(path, { throwIfNoEntry: false });
    process.kill(main, "SIGUSR1");
    let lastSize = 0;
    for (const endMs = clock.monotonicMs() + dumpMaxMs; clock.monotonicMs() < endMs;) {
      await clock.sleep(pollMs, signal);
      const found = lstatSync(path, { throwIfNoEntry: false });
      if (!found?.isFile() || found.uid !== 0 || found.mtimeMs === before?.mtimeMs) continue;
      if (found.size > 0 && found.size === lastSize) {
        const dump = readFileSync(path, "utf8");
        if (before === undefined) rmSync(path, { force: true });
        return faultyInstancesIn(dump);
      }
      lastSize = found.size;
    }
  } catch {
    // keepalived has ended, or this process may not signal it.
    signal.throwIfAborted();
  }
  return undefined;
}
