/**
 * What it costs an agent to compare its flows with the sockets: its processor time with many quiet connections, and for a short
 * connection beside another version. The labs of both versions run at the same time, and take turns. Also how long the agent takes
 * to notice that a socket has ended without a packet.
 */
import { join, resolve } from "node:path";
import { sleep } from "../../src/runtime/retry.ts";
import { repositoryRoot } from "../check/files.ts";
import { until } from "../support/until.ts";
import { Crowd } from "../system/crowd/crowd.ts";
import { TcpSocket } from "../system/socket-truth/truth/tcp-socket.ts";
import { type Move, run } from "./busy/move.ts";
import { openRemap } from "./busy/remap.ts";
import { type Opened, runIn } from "./busy-lab.ts";
import { processorNsOf } from "./cost/process-time.ts";
import { percentile } from "./ratio.ts";

export const comparingDefaults = { flows: 100_000, seconds: 180, rounds: 7 } as const;

interface ComparingOptions {
  readonly flows: number;
  /** With the quiet connections. */
  readonly seconds: number;
  readonly rounds: number;
  /** Another checkout. Both run from source. Without it, the short connections are left out. */
  readonly peer: string | undefined;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

interface Quiet {
  readonly flows: number;
  /** Shares of one processor. The agent measures the second itself. */
  readonly agentShare: number;
  readonly comparingShare: number;
  readonly scans: number;
  readonly seconds: number;
}

export interface ComparingResult {
  readonly bench: "comparing";
  /** The agent's processor time for a short connection in each round. */
  readonly shortUs: Readonly<Record<"own" | "peer", readonly number[]>>;
  /** Without connections, and with all. */
  readonly quiet: readonly Quiet[];
  /** From the silent end of a socket until the agent has ended its flow, in each round. */
  readonly noticeSeconds: readonly number[];
}

const short = { port: 8_001, perSecond: 3_000, seconds: 5, settleMs: 4_000 } as const;
const silent = { port: 900, pollMs: 500, withinMs: 3_600_000 } as const;

export async function benchComparing(options: ComparingOptions): Promise<ComparingResult> {
  const { flows, seconds, peer, say, signal } = options;
  await using lab = await openRemap(join(repositoryRoot, "bin/baton"), seconds);
  const shortUs = peer === undefined ? { own: [], peer: [] } : await measureShort(lab, peer, options);
  const quiet = [await measureQuiet(lab, seconds / 4, signal)];
  say(`opening ${flows} connections`);
  await using crowd = new Crowd(flows);
  await crowd.serve(lab.namespaces.source);
  await crowd.open(lab.namespaces.client, lab.address);
  // The first scan learns the sockets' cookies, and compiles the code.
  await sleep((seconds * 1_000) / 4, signal);
  quiet.push(await measureQuiet(lab, seconds, signal));
  return { bench: "comparing", shortUs, quiet, noticeSeconds: await measureNotice(lab, options) };
}

/** Each socket ends just after the scan that has missed the one before, which is the worst moment. */
async function measureNotice(lab: Move, { rounds, say, signal }: ComparingOptions): Promise<number[]> {
  const { address, namespaces } = lab;
  const untilMetric = (name: string, holds: (value: number) => boolean): Promise<unknown> =>
    until(`a change of the agent's ${name}`, silent.withinMs, async () => {
      await sleep(silent.pollMs, signal);
      return holds((await metricsOf(lab))(name));
    });
  using sockets = new DisposableStack();
  const listener = sockets.use(TcpSocket.bound(namespaces.source, "0.0.0.0", silent.port));
  listener.listen(rounds);
  for (let round = 0; round < rounds; round++)
    sockets.use(TcpSocket.bound(namespaces.client, "0.0.0.0", silent.port + round)).connect(address, silent.port);
  const scans = (await metricsOf(lab))("comparisons_total");
  await untilMetric("comparisons_total", (now) => now > scans + 1);
  const flows = (await metricsOf(lab))("flows");
  const seconds: number[] = [];
  for (let round = 1; round <= rounds; round++) {
    say(`silent ends, round ${round} of ${rounds}`);
    const startMs = performance.now();
    listener.accept()?.socket.vanish();
    await untilMetric("flows", (now) => now === flows - round);
    seconds.push((performance.now() - startMs) / 1_000);
  }
  return seconds;
}

async function measureShort(lab: Move, peer: string, options: ComparingOptions): Promise<ComparingResult["shortUs"]> {
  await using resources = new AsyncDisposableStack();
  const labs = { own: lab, peer: resources.use(await openRemap(resolve(peer, "bin/baton"), 1, `peer${process.pid}`)) };
  for (const { namespaces } of Object.values(labs)) {
    await inside(namespaces.source, "sysctl", "-qw", "net.netfilter.nf_conntrack_acct=1");
    await inside(namespaces.client, "sysctl", "-qw", "net.ipv4.tcp_max_tw_buckets=0");
    await resources.use(runIn(namespaces.source, "short-connections", "serve", short.port)).line();
  }
  const shortUs: Record<keyof typeof labs, number[]> = { own: [], peer: [] };
  const order: (keyof typeof labs)[] = ["own", "peer"];
  // Node.js compiles the busy code in round 0.
  for (let round = 0; round <= options.rounds; round++)
    for (const name of order.reverse()) {
      options.say(`short connections, round ${round} of ${options.rounds}: ${name}`);
      const { address, namespaces } = labs[name];
      const agent = await agentOf(labs[name]);
      const beforeNs = processorNsOf(agent);
      const { port, perSecond, seconds } = short;
      const client = runIn(namespaces.client, "short-connections", "connect", address, port, perSecond, seconds);
      const { opened } = (await client.end(false)) as Opened;
      await sleep(short.settleMs, options.signal);
      if (round > 0) shortUs[name].push((processorNsOf(agent) - beforeNs) / 1_000 / opened);
    }
  return shortUs;
}

async function measureQuiet(lab: Move, seconds: number, signal: AbortSignal): Promise<Quiet> {
  const agent = await agentOf(lab);
  const before = await metricsOf(lab);
  const beforeNs = processorNsOf(agent);
  await sleep(seconds * 1_000, signal);
  const agentShare = (processorNsOf(agent) - beforeNs) / 1e9 / seconds;
  const after = await metricsOf(lab);
  const grown = (name: string): number => after(name) - before(name);
  const comparingShare = grown("comparison_seconds_total") / seconds;
  return { flows: after("flows"), agentShare, comparingShare, scans: grown("comparisons_total"), seconds };
}

const inside = (namespace: string, ...command: string[]): Promise<string> =>
  run(["ip", "netns", "exec", namespace, ...command]);

async function agentOf({ namespaces }: Move): Promise<number> {
  const pid = /pid=(\d+)/.exec(await inside(namespaces.source, "ss", "-Hltnp", "sport", "=", ":9464"))?.[1];
  if (pid === undefined) throw new Error("the agent does not run");
  return Number(pid);
}

async function metricsOf({ namespaces }: Move): Promise<(name: string) => number> {
  const read = "fetch('http://127.0.0.1:9464/metrics').then(r => r.text()).then(t => process.stdout.write(t))";
  const text = await inside(namespaces.source, process.execPath, "-e", read);
  return (name) => Number(new RegExp(`^baton_agent_${name} (\\S+)$`, "m").exec(text)?.[1]);
}

export function comparingTable({ shortUs, quiet, noticeSeconds }: ComparingResult): string {
  const range = (values: readonly number[], digits: number): string =>
    `${percentile(values, 50).toFixed(digits)} (${Math.min(...values).toFixed(digits)} to ${Math.max(...values).toFixed(digits)})`;
  const percent = (share: number): string => `${(share * 100).toFixed(2)} %`;
  const ratios = shortUs.own.map((us, round) => us / (shortUs.peer[round] ?? Number.NaN));
  const ofShort = (): string =>
    `a short connection: ${range(shortUs.own, 1)} µs, the peer ${range(shortUs.peer, 1)} µs, ratio ${range(ratios, 2)}`;
  const ofQuiet = quiet.map(
    ({ flows, agentShare, comparingShare, scans, seconds }) =>
      `${flows} quiet connections: the agent takes ${percent(agentShare)} of a processor, ${percent(comparingShare)} for ${scans} scans in ${seconds} s`,
  );
  const ofNotice = `the agent notices a silent end after ${range(noticeSeconds, 1)} s`;
  return [...(ratios.length === 0 ? [] : [ofShort()]), ...ofQuiet, ofNotice].join("\n");
}
