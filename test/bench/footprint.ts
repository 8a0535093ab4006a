/**
 * What a small cluster takes of its two hosts, at rest and with short connections. An etcd idles beside it, ulogd2 logs the
 * same connections, and one subscriber reads their events. With a peer, the two clusters take turns at each rate.
 */
import { spawn } from "node:child_process";
import { loadavg } from "node:os";
import { join, resolve } from "node:path";
import { runCommand } from "../../services/lab/command.ts";
import { hostOf } from "../../services/lab/lab.ts";
import { sleep } from "../../src/runtime/retry.ts";
import { killed } from "../support/killed.ts";
import { open, run, serveShortConnections } from "./busy-lab.ts";
import { startUlogd } from "./connections/loggers.ts";
import type { Received } from "./connections/subscriber.script.ts";
import { untilStill } from "./connections.ts";
import type { Installation } from "./floating/installation.ts";
import { address, startSmallCluster } from "./footprint/small-cluster.ts";
import { meterUsage, servicesIn, type Usage } from "./footprint/usage.ts";

export const footprintDefaults = { seconds: 20, rates: [0, 10, 100, 1_000, 5_000] } as const;

interface FootprintOptions {
  readonly seconds: number;
  /** Connections per second. */
  readonly rates: readonly number[];
  /** The folder of another version's installed package. */
  readonly peer: string | undefined;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

interface Row {
  readonly version: string;
  readonly perSecond: number;
  readonly usage: Readonly<Record<string, Usage>>;
  readonly missingEvents: number;
  readonly delayMs: Received["delayMs"];
  readonly loadAverage: number;
}

/** Node.js gives the memory of its start back within this time. */
const settleMs = 45_000;

export async function benchFootprint(
  { directory }: Pick<Installation, "directory">,
  options: FootprintOptions,
): Promise<Row[]> {
  const { rates, peer, say, signal } = options;
  await using cleanUp = new AsyncDisposableStack();
  say("starting the cluster");
  const clusters = [await start("this", directory, options, cleanUp)];
  if (peer !== undefined) clusters.push(await start("peer", resolve(peer), options, cleanUp));
  await sleep(settleMs, signal);
  const rows: Row[] = [];
  for (const rate of rates) {
    say(`${rate} connections a second`);
    for (const measure of clusters) rows.push(await measure(rate));
  }
  return rows;
}

async function start(
  version: string,
  checkout: string,
  { seconds, signal }: FootprintOptions,
  cleanUp: AsyncDisposableStack,
): Promise<(rate: number) => Promise<Row>> {
  const cluster = cleanUp.use(await startSmallCluster({ name: `baton-fp-${version}`, checkout, signal }));
  const { lab, directory } = cluster;
  const namespaceOf = (host: string): string => hostOf(lab, host).namespace;
  await serveShortConnections(lab, cleanUp);
  const ulogd = cleanUp.use(startUlogd(namespaceOf("vm-a"), directory, address));
  const etcdWords = ["netns", "exec", namespaceOf("client1"), "etcd", "--data-dir", join(directory, "etcd")];
  const etcd = cleanUp.adopt(spawn("ip", etcdWords, { stdio: "ignore", detached: true }), killed);
  const identity = cluster.at("vm-a", "state/identity/coordinator.json");
  const subscriber = cleanUp.use(
    run(lab, "vm-b", "connections/subscriber", `${cluster.address("vm-a")}:4222`, identity),
  );
  await subscriber.line();
  const received = async (order = ""): Promise<Received> => (await subscriber.ask(order)) as Received;
  return async (rate) => {
    if (etcd.pid === undefined || etcd.exitCode !== null) throw new Error("etcd has ended: run  bin/setup bench");
    const meters = Object.entries({
      "first host": await servicesIn(namespaceOf("vm-a")),
      "second host": await servicesIn(namespaceOf("vm-b")),
      ...(rate === 0 ? { etcd: [etcd.pid] } : { ulogd2: [ulogd.pid] }),
    }).map(([name, pids]) => [name, meterUsage(pids)] as const);
    const clients =
      rate === 0 ? await sleep(seconds * 1_000, signal).then(() => []) : await open(lab, address, rate, seconds);
    const usage = Object.fromEntries(meters.map(([name, read]) => [name, read()]));
    const connections = clients.reduce((sum, { opened }) => sum + opened, 0);
    await untilStill(async () => (await received()).events, 2 * connections, signal);
    const { events, delayMs } = await received("reset");
    // Otherwise these entries would expire during the next measurement.
    await runCommand("ip", ["netns", "exec", namespaceOf("vm-a"), "conntrack", "-F"]);
    await untilStill(async () => ulogd.bytes(), 0, signal);
    const [loadAverage = 0] = loadavg();
    return {
      version,
      perSecond: connections / seconds,
      usage,
      missingEvents: 2 * connections - events,
      delayMs,
      loadAverage,
    };
  };
}

export function footprintTable(rows: readonly Row[]): string {
  const line = (name: string, cells: readonly string[]): string =>
    `  ${name.padEnd(12)}${cells.map((cell) => cell.padStart(18)).join("")}`;
  const linesOf = ({ version, perSecond, usage, missingEvents, delayMs, loadAverage }: Row): string[] => [
    `${version} version, ${perSecond.toFixed(0)} connections a second (load average ${loadAverage.toFixed(1)})`,
    ...Object.entries(usage).map(([name, used]) =>
      line(name, [
        (used.memoryBytes / 1_024 ** 2).toFixed(0),
        (used.processors * 100).toFixed(2),
        used.wakeUpsPerSecond.toFixed(0),
        (used.writtenBytesPerSecond / 1_024).toFixed(1),
      ]),
    ),
    ...(perSecond === 0 ? [] : [`  ${missingEvents} events are missing; 99 % came within ${delayMs?.p99} ms`]),
  ];
  return [line("", ["MiB", "% of a processor", "wake-ups/s", "written KiB/s"]), ...rows.flatMap(linesOf)].join("\n");
}
