/** What a drain and a remap cost a host with very many connections, beside `ss` and beside another version. */
import { readlinkSync } from "node:fs";
import { basename, resolve } from "node:path";
import { trackingShortage } from "../../src/host/connections/tracking-room.ts";
import { conntrackUsage } from "../../src/host/kernel/conntrack/conntrack.ts";
import { sleep } from "../../src/runtime/retry.ts";
import { repositoryRoot } from "../check/files.ts";
import { Crowd, firstPort } from "../system/crowd/crowd.ts";
import { openDrain } from "./busy/drain.ts";
import { run } from "./busy/move.ts";
import { openRemap } from "./busy/remap.ts";
import { formatMemory, memoryOf } from "./cost/memory.ts";
import { processorNsOf } from "./cost/process-time.ts";
import { percentile, spread } from "./ratio.ts";

const moves = { drain: openDrain, remap: openRemap } as const;
type Kind = keyof typeof moves;

export const busyDefaults = { sizes: [10_000, 100_000, 500_000], kinds: ["drain", "remap"], seconds: 40 } as const;

interface BusyOptions {
  readonly sizes: readonly number[];
  readonly kinds: readonly Kind[];
  /** Of the drain and of the cut. The time at rest is a quarter of it. */
  readonly seconds: number;
  /** Another checkout. Both run from source. */
  readonly peer: string | undefined;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

interface Subject {
  readonly kind: Kind;
  readonly connections: number;
  readonly checkout: string;
}

interface Phase {
  /** Of all of baton's processes at the source. */
  readonly processorShare: number;
  readonly peakBytes: number;
  readonly latencyMs: { readonly median: number; readonly p99: number };
  /** Medians of three runs. */
  readonly commandMs: number;
  readonly ssMs: number;
}

interface Run extends Subject {
  readonly atRest: Phase;
  readonly untilDrainingMs: number;
  readonly draining: Phase;
  readonly broken: number;
  /** With the start of the command. */
  readonly cutMs: number;
  readonly withoutReset: number;
}

export interface BusyResult {
  readonly bench: "busy";
  readonly seconds: number;
  readonly runs: readonly Run[];
  readonly skipped: readonly string[];
}

export async function benchBusy(options: BusyOptions): Promise<BusyResult> {
  const checkouts = options.peer === undefined ? [repositoryRoot] : [repositoryRoot, options.peer];
  const runs: Run[] = [];
  const skipped: string[] = [];
  // A first remap fills the cache of compiled code, also for the thread of large listings. Packages need no such cache.
  for (const checkout of options.kinds.includes("remap") ? checkouts : [])
    await measure({ kind: "remap", connections: 10_000, checkout }, { ...options, seconds: 1 });
  for (const kind of options.kinds)
    for (const connections of options.sizes) {
      const shortage = kind === "remap" && trackingShortage(connections, conntrackUsage()?.max ?? 0);
      if (shortage) skipped.push(`A remap of ${connections} connections needs ${shortage.setting}.`);
      else for (const checkout of checkouts) runs.push(await measure({ kind, connections, checkout }, options));
    }
  return { bench: "busy", seconds: options.seconds, runs, skipped };
}

async function measure(subject: Subject, { seconds, say, signal }: BusyOptions): Promise<Run> {
  const { kind, connections, checkout } = subject;
  say(`${kind} of ${connections} connections with ${checkout}`);
  await using move = await moves[kind](resolve(checkout, "bin/baton"), seconds);
  await using crowd = new Crowd(connections);
  const { source, target, client } = move.namespaces;
  const [servers] = await Promise.all([crowd.serve(source), crowd.serve(target)]);
  await crowd.open(client, move.address);
  const ss = (): Promise<string> =>
    run(["ip", "netns", "exec", source, "sh", "-c", `ss -Htn src ${move.address} | wc -l`]);
  const observe = async (ms: number): Promise<Phase> => {
    const pids = (await nodeProcessesIn(source)).filter((pid) => !servers.includes(pid));
    const sum = (read: (pid: number) => number): number => pids.reduce((total, pid) => total + read(pid), 0);
    await crowd.clientsOf(firstPort).call("keepAsking");
    const beforeNs = sum(processorNsOf);
    await sleep(ms, signal);
    const processorShare = (sum(processorNsOf) - beforeNs) / 1e6 / ms;
    const latencies = await crowd.clientsOf(firstPort).call("stopAsking");
    return {
      processorShare,
      latencyMs: { median: percentile(latencies, 50), p99: percentile(latencies, 99) },
      commandMs: await medianMs(move.show),
      ssMs: await medianMs(ss),
      peakBytes: sum((pid) => memoryOf(pid).peakBytes),
    };
  };
  const atRest = await observe(seconds * 250);
  const untilDrainingMs = await timeMs(move.begin);
  say("draining");
  const draining = await observe(seconds * 1_000);
  const alive = await crowd.count("alive");
  say("cutting");
  const cutMs = await timeMs(move.cut);
  const withoutReset = alive - (await crowd.count("resets"));
  return { ...subject, atRest, untilDrainingMs, draining, broken: connections - alive, cutMs, withoutReset };
}

async function nodeProcessesIn(namespace: string): Promise<number[]> {
  const pids = (await run(["ip", "netns", "pids", namespace])).trim().split("\n").map(Number);
  return pids.filter((pid) => {
    try {
      return basename(readlinkSync(`/proc/${pid}/exe`)) === "node";
    } catch {
      // One of keepalived's scripts has ended.
      return false;
    }
  });
}

async function timeMs(work: () => Promise<unknown>): Promise<number> {
  const beganMs = performance.now();
  await work();
  return performance.now() - beganMs;
}

async function medianMs(work: () => Promise<unknown>): Promise<number> {
  return spread([await timeMs(work), await timeMs(work), await timeMs(work)]).median;
}

export function busyTable({ runs, skipped, seconds }: BusyResult): string {
  const time = (ms: number): string => `${(ms / 1_000).toFixed(2)} s`;
  const phase = ({ peakBytes, processorShare, latencyMs, commandMs, ssMs }: Phase): string =>
    [
      `${formatMemory(peakBytes)}, ${(100 * processorShare).toFixed(1)} % of a processor`,
      `latency ${latencyMs.median.toFixed(3)} ms, 99th percentile ${latencyMs.p99.toFixed(3)} ms`,
      `command ${time(commandMs)}, ss ${time(ssMs)}, ratio ${(commandMs / ssMs).toFixed(2)}`,
    ].join("; ");
  const lines = runs.flatMap((each) => [
    `${each.kind} of ${each.connections} connections with ${each.checkout}`,
    `  at rest   ${phase(each.atRest)}`,
    `  move      ${time(each.untilDrainingMs)} until it drains, ${each.broken} connections broken`,
    `  draining  ${phase(each.draining)}`,
    `  cut       over ${seconds} s: the command took ${time(each.cutMs)}, ${each.withoutReset} connections without a reset`,
  ]);
  return [...lines, ...skipped].join("\n");
}
