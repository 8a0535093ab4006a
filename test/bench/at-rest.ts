/** What an agent costs while no address moves: for each short connection, and while nothing happens. */
import { execFileSync } from "node:child_process";
import { appendFileSync } from "node:fs";
import { outsideEndpoints } from "../../services/lab/config-files.ts";
import { hostOf, openLab, serviceOf, untilReady } from "../../services/lab/lab.ts";
import { readProcessFile } from "../../services/lab/process.ts";
import { sleep } from "../../src/runtime/retry.ts";
import { formatIdle, type Idle, watchIdle } from "./cost/idle.ts";
import { type Cost, costOf, formatQuartiles } from "./cost/rounds.ts";
import { measureConnections } from "./cost/short-connections.ts";
import type { Installation } from "./floating/installation.ts";
import { percentile } from "./ratio.ts";

export const atRestDefaults = { rounds: 9, rate: 1_000, seconds: 20 } as const;

interface AtRestOptions {
  readonly rounds: number;
  /** Connections a second. */
  readonly rate: number;
  /** How long the idle services are watched. */
  readonly seconds: number;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

interface Row {
  readonly variant: string;
  /** Of client, server, kernels and agent. */
  readonly connection: Cost;
  readonly agentNs: number;
}

export interface AtRestResult {
  readonly bench: "at-rest";
  readonly rows: readonly Row[];
  readonly idle: readonly (Idle & { readonly service: string })[];
}

const labName = "baton-t-at-rest";
/** The first one is the baseline. */
const variants = [
  { name: "no agent", host: "vm-c", address: "203.0.113.12" },
  { name: "control", host: "vm-d", address: "203.0.113.13" },
  { name: "always", host: "vm-a", address: "203.0.113.10", hasAgent: true },
  { name: "on-demand", host: "vm-b", address: "203.0.113.11", hasAgent: true },
];
/** In shorter turns, V8's compiler and garbage collector would cause much of the agent's processor time. */
const turnSeconds = 5;
const startMs = 15_000;

export async function benchAtRest(installation: Installation, options: AtRestOptions): Promise<AtRestResult> {
  const { rounds, rate, seconds, say, signal } = options;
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
  const pidOf = (service: string): number => readProcessFile(lab.directory.processFile(service))?.pid ?? Number.NaN;
  const paths = variants.map(({ name, host, address, hasAgent }) => {
    const pids = hasAgent ? [pidOf(`agent-${host}`)] : [];
    return { name, client: hostOf(lab, "client1").namespace, server: hostOf(lab, host).namespace, address, pids };
  });
  say("the idle services");
  await sleep(startMs, signal);
  const watched = [
    ...paths.flatMap(({ name, pids }) => pids.map((pid) => ({ service: `agent, ${name}`, pid }))),
    ...lab.plan.services
      .filter(({ kind }) => kind !== "agent")
      .map(({ name }) => ({ service: name, pid: pidOf(name) })),
  ];
  const idle = await Promise.all(
    watched.map(async ({ service, pid }) => ({ service, ...(await watchIdle(pid, seconds, signal)) })),
  );
  say("short connections");
  const times = await measureConnections(paths, { rounds, count: rate * turnSeconds, perSecond: rate, signal });
  const rows = paths.map(({ name }, index): Row => {
    const { totalNs = [], processesNs = [] } = times[index] ?? {};
    return {
      variant: name,
      connection: costOf(totalNs, times[0]?.totalNs ?? []),
      agentNs: percentile(processesNs, 50),
    };
  });
  return { bench: "at-rest", rows, idle };
}

export function atRestTable({ rows, idle }: AtRestResult): string {
  const line = (title: string, ...cells: readonly string[]): string =>
    title.padEnd(18) + cells.map((cell) => cell.padStart(22)).join("");
  const micro = (timeNs: number): string => `${(timeNs / 1_000).toFixed(0)} µs`;
  return [
    line("", "a connection", "of that the agent", "ratio (quartiles)"),
    ...rows.map(({ variant, connection: { baselineNs, extraNs, ratio }, agentNs }) =>
      line(variant, micro(baselineNs + extraNs), micro(agentNs), formatQuartiles(ratio)),
    ),
    "",
    line("idle", "resident, processor"),
    ...idle.map((each) => line(each.service, formatIdle(each))),
  ].join("\n");
}
