/**
 * Measures a target that takes over very many flows: how long it needs to load them from a tracker into its kernel, and
 * how long it needs for the verdict on a packet of a flow that its kernel does not know.
 */
import { spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { Actor, agentFlags } from "../system/kernel/actor.ts";
import type { Armed, FullAgentCalls, Verdicts } from "../system/kernel/full-agent.script.ts";
import type { FullTrackerCalls } from "../system/kernel/full-tracker.script.ts";
import { Namespace } from "../system/kernel/namespace.ts";
import { percentile } from "./ratio.ts";

export const armDefaults = { flows: 1_000_000 } as const;

export interface ArmOptions {
  readonly flows: number;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

export interface VerdictRow extends Omit<Verdicts, "timesMs"> {
  readonly perSecond: number;
  readonly packets: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

export interface ArmResult extends Armed {
  readonly bench: "arm";
  /** Growth of the whole machine's kernel memory, so other programs can disturb it. */
  readonly kernelBytes: number;
  readonly trackerHeldMs: number;
  /** Round trips through the rules of the target while it loads. */
  readonly pingsMs: readonly number[];
  readonly verdicts: readonly VerdictRow[];
}

/** Single packets, and as many as a scan or a restart causes. */
const unknownPackets = [
  { perSecond: 2_000, packets: 4_000 },
  { perSecond: 50, packets: 200 },
];

export async function benchArm({ flows, say, signal }: ArmOptions): Promise<ArmResult> {
  using host = new Namespace("arm");
  using other = new Namespace("arm-gw");
  host.connect("eth0", "10.77.0.12/24", other, "eth0", "10.77.0.1/24");
  host.ip("route add default via 10.77.0.1");
  const directory = mkdtempSync(join(tmpdir(), "baton-bench-"));
  using _ = { [Symbol.dispose]: () => rmSync(directory, { recursive: true }) };
  await using tracker = await Actor.start<FullTrackerCalls>(host, "full-tracker.script.ts");
  await using agent = await Actor.start<FullAgentCalls>(host, "full-agent.script.ts", agentFlags);
  await agent.call("open", join(directory, "sysctls.json"));
  say(`filling a tracker with ${flows} flows`);
  const endpoint = await tracker.call("open", directory, flows);
  const verdicts: VerdictRow[] = [];
  for (const { perSecond, packets } of unknownPackets) {
    signal.throwIfAborted();
    const { timesMs, ...rest } = await agent.call("judge", endpoint, packets, perSecond);
    verdicts.push({ perSecond, packets, p50Ms: percentile(timesMs, 50), p99Ms: percentile(timesMs, 99), ...rest });
    await agent.call("forget");
  }
  const before = kernelBytes();
  await tracker.call("watchLoop");
  const ping = spawn("ip", ["netns", "exec", other.name, "ping", "-i", "0.01", "10.77.0.12"]);
  const [armed, pings] = await Promise.all([
    agent.call("arm", endpoint).finally(() => ping.kill("SIGINT")),
    text(ping.stdout),
  ]);
  const pingsMs = [...pings.matchAll(/time=([\d.]+)/g)].map(([, timeMs]) => Number(timeMs));
  const trackerHeldMs = await tracker.call("heldMs");
  return { bench: "arm", ...armed, kernelBytes: kernelBytes() - before, trackerHeldMs, pingsMs, verdicts };
}

function kernelBytes(): number {
  const lines = readFileSync("/proc/meminfo", "utf8").matchAll(/^(?:SUnreclaim|VmallocUsed): +(\d+) kB/gm);
  return [...lines].reduce((sum, [, kibibytes]) => sum + Number(kibibytes) * 1_024, 0);
}

export function armTable(result: ArmResult): string {
  const megabytes = (bytes: number): string => `${Math.round(bytes / 1e6)} MB`;
  const rows = [
    [`${result.entries} flows, until they are in the kernel`, `${(result.elapsedMs / 1_000).toFixed(2)} s`],
    ["longest hold of the agent's event loop", `${result.heldMs.toFixed(1)} ms`],
    ["longest hold of the tracker's event loop", `${result.trackerHeldMs.toFixed(1)} ms`],
    [`longest of ${result.pingsMs.length} pings meanwhile`, `${percentile(result.pingsMs, 100).toFixed(2)} ms`],
    ["memory of the agent, peak", megabytes(result.peakBytes)],
    ["memory of the sets in the kernel", megabytes(result.kernelBytes)],
    ...result.verdicts.map(({ perSecond, packets, p50Ms, p99Ms, lookups }) => [
      `unknown packet to verdict, ${perSecond} a second`,
      `p50 ${p50Ms.toFixed(1)} ms, p99 ${p99Ms.toFixed(1)} ms; ${lookups} calls for ${packets} packets`,
    ]),
  ];
  return rows.map(([what = "", value]) => `${what.padEnd(48)}${value}`).join("\n");
}
