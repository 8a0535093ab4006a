/** Counts the TCP sockets without a listing. */
import { readFileSync } from "node:fs";

/**
 * Number of TCP sockets in this network namespace that are not in TIME_WAIT; undefined if the kernel does not report
 * it.
 */
export function countTcpSockets(): number | undefined {
  const lines = ["sockstat", "sockstat6"].map((name) => readCounts(`/proc/self/net/${name}`));
  if (lines.every((count) => count === undefined)) return undefined;
  return lines.reduce<number>((sum, count) => sum + (count ?? 0), 0);
}

function readCounts(path: string): number | undefined {
  try {
    const inUse = /^TCP6?: inuse (\d+)/m.exec(readFileSync(path, "utf8"))?.[1];
    return inUse === undefined ? undefined : Number(inUse);
  } catch {
    return undefined;
  }
}
