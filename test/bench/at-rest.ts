/** What an agent costs while no address moves: for each short connection, and while nothing happens. */
import { execFileSync } from "node:child_process";
import { appendFileSync, cpSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { outsideEndpoints } from "../../services/lab/config-files.ts";
import { hostOf, openLab, serviceOf, untilReady } from "../../services/lab/lab.ts";
import { sleep } from "../../src/runtime/retry.ts";
import { Actor } from "../system/kernel/actor.ts";
import type { ShortFlowCalls } from "../system/tracking/short-flows.script.ts";
import { processorNsOf } from "./cost/process-time.ts";
import { type Cost, costOf, formatQuartiles, shuffled } from "./cost/rounds.ts";
import { Installation } from "./floating/installation.ts";
import { percentile } from "./ratio.ts";

export const atRestDefaults = { rounds: 15, rate: 1_000, seconds: 30 } as const;

interface AtRestOptions {
  readonly rounds: number;
  /** Connections a second. */
  readonly rate: number;
  /** How long the idle agents are watched. */
  readonly seconds: number;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

interface Idle {
  /** Pages that several processes of the lab share count in part. */
  readonly proportionalBytes: number;
  readonly anonymousBytes: number;
  readonly processorShare: number;
}

interface Row {
  readonly variant: string;
  /** Of client, server, kernels and agent. */
  readonly connection: Cost;
  readonly agentNs: number;
  readonly idle?: Idle;
}

export interface AtRestResult {
  readonly bench: "at-rest";
  readonly rows: readonly Row[];
}

const labName = "baton-t-at-rest";
/** The first one is the baseline. */
const variants = [
  { name: "no agent", host: "vm-c", address: "203.0.113.12" },
  { name: "control", host: "vm-d", address: "203.0.113.13" },
  { name: "always", host: "vm-a", address: "203.0.113.10", hasAgent: true },
  { name: "on-demand", host: "vm-b", address: "203.0.113.11", hasAgent: true },
];
const warmUpRounds = 3;
/** Time in which an agent publishes the events of the last connections. */
const settleMs = 150;
const startMs = 15_000;

export async function benchAtRest(options: AtRestOptions): Promise<AtRestResult> {
  const { say, signal } = options;
  say("compiling the package");
  using installation = new Installation();
  installation.build();
  // With a program of its own, no process outside the lab shares pages with the agents.
  cpSync(process.execPath, join(installation.directory, "node/bin/node"));
  const run = (program: string, ...args: string[]) => execFileSync(program, args, { env: installation.env });
  const labCommand = (...args: string[]) => run(installation.baton, "lab", ...args, "--name", labName);
  using cleanUp = new DisposableStack();
  cleanUp.defer(() => void labCommand("down"));
  say("starting a lab");
  labCommand("up", "--trackers", "1", "--instances", "4");
  const lab = openLab(labName);
  const endpoint = outsideEndpoints(lab.plan, lab.directory).join(",");
  for (const { host, address } of variants.filter(({ hasAgent }) => !hasAgent))
    run(installation.baton, "addresses", "add", address, "--instance", host, "--endpoint", endpoint);
  appendFileSync(lab.directory.config("agent-vm-b"), "tracking: on-demand\n");
  for (const { host, hasAgent } of variants) {
    labCommand("stop", `agent-${host}`);
    const agent = [installation.baton, "agent", "--config", lab.directory.config(`agent-${host}`)];
    if (hasAgent) labCommand("start", `agent-${host}`);
    else run("ip", "netns", "exec", hostOf(lab, host).namespace, ...agent, "--cleanup");
  }
  await untilReady(lab, [serviceOf(lab, "agent-vm-a"), serviceOf(lab, "agent-vm-b")], signal);
  const paths = variants.map(({ name, host, address, hasAgent }) => {
    const server = hostOf(lab, host).namespace;
    const pid = hasAgent ? Number.parseInt(run("ip", "netns", "pids", server).toString(), 10) : undefined;
    return { name, client: hostOf(lab, "client1").namespace, server, address, pid };
  });
  say("the idle agents");
  await sleep(startMs, signal);
  const idle = await Promise.all(paths.map(({ pid }) => (pid === undefined ? undefined : watchIdle(pid, options))));
  say("short connections");
  const times = await measureConnections(paths, options);
  const rows = paths.map(({ name }, index): Row => {
    const { totalNs = [], agentNs = [] } = times[index] ?? {};
    const connection = costOf(totalNs, times[0]?.totalNs ?? []);
    return { variant: name, connection, agentNs: percentile(agentNs, 50), ...(idle[index] && { idle: idle[index] }) };
  });
  return { bench: "at-rest", rows };
}

async function watchIdle(pid: number, { seconds, signal }: AtRestOptions): Promise<Idle> {
  const beforeNs = processorNsOf(pid);
  await sleep(seconds * 1_000, signal);
  const processorShare = (processorNsOf(pid) - beforeNs) / (seconds * 1e9);
  const memory = readFileSync(`/proc/${pid}/smaps_rollup`, "utf8");
  const bytes = (field: string): number => Number(new RegExp(`^${field}:\\s*(\\d+)`, "m").exec(memory)?.[1]) * 1_024;
  return { proportionalBytes: bytes("Pss"), anonymousBytes: bytes("Pss_Anon"), processorShare };
}

/** For each path, the times of one connection in each round. A turn takes a second. */
async function measureConnections(
  paths: readonly (Parameters<ShortFlowCalls["burst"]>[0] & { readonly pid: number | undefined })[],
  { rounds, rate, signal }: AtRestOptions,
): Promise<readonly { readonly totalNs: number[]; readonly agentNs: number[] }[]> {
  const name = paths[0]?.client ?? "";
  await using flows = await Actor.start<ShortFlowCalls>({ name }, "../tracking/short-flows.script.ts");
  await flows.call("pin");
  const times = paths.map((path) => ({ path, totalNs: [] as number[], agentNs: [] as number[] }));
  for (let round = -warmUpRounds; round < rounds; round++)
    for (const { path, totalNs, agentNs } of shuffled(times, Math.random)) {
      const agentTimeNs = (): number => (path.pid === undefined ? 0 : processorNsOf(path.pid));
      const beforeNs = agentTimeNs();
      const { processorNs } = await flows.call("burst", path, { protocol: "tcp", count: rate, perSecond: rate });
      await sleep(settleMs, signal);
      const ofAgentNs = agentTimeNs() - beforeNs;
      if (round < 0) continue;
      totalNs.push((processorNs + ofAgentNs) / rate);
      agentNs.push(ofAgentNs / rate);
    }
  return times;
}

export function atRestTable({ rows }: AtRestResult): string {
  const line = (title: string, ...cells: readonly string[]): string =>
    title.padEnd(12) + cells.map((cell) => cell.padStart(22)).join("");
  const micro = (timeNs: number): string => `${(timeNs / 1_000).toFixed(0)} µs`;
  const mega = (bytes: number): string => `${(bytes / 2 ** 20).toFixed(0)} MiB`;
  return [
    line("", "a connection", "of that the agent", "ratio (quartiles)", "idle: PSS, anonymous", "share of a processor"),
    ...rows.map(({ variant, connection: { baselineNs, extraNs, ratio }, agentNs, idle }) =>
      line(
        variant,
        ...[micro(baselineNs + extraNs), micro(agentNs), formatQuartiles(ratio)],
        ...(idle ? [`${mega(idle.proportionalBytes)}, ${mega(idle.anonymousBytes)}`] : []),
        ...(idle ? [`${(idle.processorShare * 100).toFixed(2)} %`] : []),
      ),
    ),
  ].join("\n");
}
