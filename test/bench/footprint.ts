/**
 * What a small cluster takes of its two hosts, at rest and with short connections. An etcd idles beside it, ulogd2 logs the
 * same connections, and one subscriber reads their events. With a peer, the two clusters rest in the same seconds, and take turns
 * at the other rates. At the end they rest again, with a standby for the address.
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
import { meterUsage, servicesIn, totalOf, type Usage } from "./footprint/usage.ts";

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
  readonly hasStandby: boolean;
  readonly usage: Readonly<Record<string, Usage>>;
  /** By host, the usage of each service. */
  readonly services: Readonly<Record<string, Readonly<Record<string, Usage>>>>;
  readonly missingEvents: number;
  readonly delayMs: Received["delayMs"];
  readonly loadAverage: number;
}

interface MeasuredCluster {
  measure(rate: number): Promise<Row>;
  addStandby(): Promise<void>;
}

const hosts = { "first host": "vm-a", "second host": "vm-b" } as const;
/** Node.js gives the memory of its start back within this time. */
const settleMs = 45_000;

export async function benchFootprint(
  { directory }: Pick<Installation, "directory">,
  options: FootprintOptions,
): Promise<Row[]> {
  const { rates, peer, say, signal } = options;
  await using cleanUp = new AsyncDisposableStack();
  say("starting the cluster");
  const versions = Object.entries({ this: directory, ...(peer !== undefined && { peer: resolve(peer) }) });
  // A younger process costs more, so the clusters start together. Both starts end before a failure removes the labs.
  const starts = versions.map(([version, checkout]) => start(version, checkout, options, cleanUp));
  await Promise.allSettled(starts);
  const clusters = await Promise.all(starts);
  const rest = (): Promise<Row[]> => Promise.all(clusters.map(({ measure }) => measure(0)));
  await sleep(settleMs, signal);
  const rows: Row[] = [];
  for (const rate of rates) {
    say(`${rate} connections a second`);
    if (rate === 0) rows.push(...(await rest()));
    else for (const { measure } of clusters) rows.push(await measure(rate));
  }
  if (!rates.includes(0)) return rows;
  say("at rest with a standby");
  await Promise.all(clusters.map(({ addStandby }) => addStandby()));
  await sleep(settleMs, signal);
  return [...rows, ...(await rest())];
}

async function start(
  version: string,
  checkout: string,
  { seconds, signal }: FootprintOptions,
  cleanUp: AsyncDisposableStack,
): Promise<MeasuredCluster> {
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
  let hasStandby = false;
  const addStandby = async (): Promise<void> => {
    await cluster.done("vm-a", ["addresses", "set", address, "--standby", "vm-a,vm-b"]);
    hasStandby = true;
  };
  const measure = async (rate: number): Promise<Row> => {
    if (etcd.pid === undefined || etcd.exitCode !== null) throw new Error("etcd has ended: run  bin/setup bench");
    const readHosts = await meterHosts(namespaceOf);
    const readOther = meterUsage([rate === 0 ? etcd.pid : ulogd.pid]);
    const clients =
      rate === 0 ? await sleep(seconds * 1_000, signal).then(() => []) : await open(lab, address, rate, seconds);
    const services = readHosts();
    const usage = {
      ...Object.fromEntries(Object.entries(services).map(([host, parts]) => [host, totalOf(Object.values(parts))])),
      [rate === 0 ? "etcd" : "ulogd2"]: readOther(),
    };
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
      hasStandby,
      usage,
      services,
      missingEvents: 2 * connections - events,
      delayMs,
      loadAverage,
    };
  };
  return { measure, addStandby };
}

/** Returns a function that says what each service has used since this call. */
async function meterHosts(namespaceOf: (host: string) => string): Promise<() => Row["services"]> {
  const meters = await Promise.all(
    Object.entries(hosts).map(async ([title, host]) => {
      const services = await servicesIn(namespaceOf(host));
      return [title, services.map(([name, pids]) => [name, meterUsage(pids)] as const)] as const;
    }),
  );
  return () =>
    Object.fromEntries(
      meters.map(([title, services]) => [title, Object.fromEntries(services.map(([name, read]) => [name, read()]))]),
    );
}

export function footprintTable(rows: readonly Row[]): string {
  const line = (name: string, cells: readonly string[]): string =>
    `  ${name.padEnd(14)}${cells.map((cell) => cell.padStart(18)).join("")}`;
  const lineOf = (name: string, used: Usage): string =>
    line(name, [
      (used.memoryBytes / 1_024 ** 2).toFixed(0),
      (used.processors * 100).toFixed(2),
      used.wakeUpsPerSecond.toFixed(1),
      (used.writtenBytesPerSecond / 1_024).toFixed(2),
    ]);
  const titleOf = ({ version, perSecond, hasStandby, loadAverage }: Row): string =>
    `${version} version, ${perSecond.toFixed(0)} connections a second${hasStandby ? ", with a standby" : ""}` +
    ` (load average ${loadAverage.toFixed(1)})`;
  const linesOf = (row: Row): string[] => [
    titleOf(row),
    ...Object.entries(row.usage).flatMap(([name, used]) => [
      lineOf(name, used),
      ...Object.entries(row.services[name] ?? {}).map(([service, part]) => lineOf(`  ${service}`, part)),
    ]),
    ...(row.perSecond === 0
      ? []
      : [`  ${row.missingEvents} events are missing; 99 % came within ${row.delayMs?.p99} ms`]),
  ];
  return [line("", ["MiB", "% of a processor", "wake-ups/s", "written KiB/s"]), ...rows.flatMap(linesOf)].join("\n");
}
