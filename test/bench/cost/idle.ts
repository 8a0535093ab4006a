/** What a process costs while nothing happens. */
import { sleep } from "../../../src/runtime/retry.ts";
import { formatMemory, memoryOf } from "./memory.ts";
import { processorNsOf } from "./process-time.ts";

export interface Idle {
  readonly residentBytes: number;
  readonly processorShare: number;
}

export async function watchIdle(pid: number, seconds: number, signal: AbortSignal): Promise<Idle> {
  const beforeNs = processorNsOf(pid);
  await sleep(seconds * 1_000, signal);
  const processorShare = (processorNsOf(pid) - beforeNs) / (seconds * 1e9);
  return { residentBytes: memoryOf(pid).residentBytes, processorShare };
}

export function formatIdle({ residentBytes, processorShare }: Idle): string {
  return `${formatMemory(residentBytes)}, ${(processorShare * 100).toFixed(2)} %`;
}
