/** The disk of the leader's host stalls, and the other two control hosts do all the work. */
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { runCommand } from "../../../services/lab/command.ts";
import { hostNameOf } from "../../../src/core/api/control-host.ts";
import { newNatsServer } from "../../support/nats-server.ts";
import { hasLoopDevices } from "../../system/power/disk.ts";
import { endDrain, expectCopies } from "../../system/secure/grown-cluster.ts";
import { faketimeLibrary } from "../../system/troubles/host-clock.ts";
import { address, patiently, Site } from "../../system/troubles/site.ts";
import { keepLogs } from "../../system/troubles/suite.ts";

interface Listed {
  readonly peerPort: number;
  readonly state?: string;
  readonly event?: string;
}

const often = { ...patiently, interval: 1_000 };
/** NATS puts the consumer of each shard on a random server. With this many shards, the stalled server almost surely has one. */
const furtherAddresses = Array.from({ length: 12 }, (_, index) => `10.77.0.${110 + index}`);
/** Each reading of the history has a new consumer. */
const historyReadings = 8;
const canRun = newNatsServer && hasLoopDevices && faketimeLibrary !== undefined;

describe.skipIf(!canRun)("the stalled disk of one of three control hosts", { timeout: 900_000 }, () => {
  it.each(["leads", "follows"])("stops nothing if its NATS server %s the streams (B13, F16)", async (part) => {
    await using site = await Site.start(3);
    await stallAndWork(site, part).catch((error: unknown) => {
      console.log(`The logs are in ${keepLogs(site)}`);
      throw error;
    });
  });
});

async function stallAndWork(site: Site, part: string): Promise<void> {
  const { cluster, controlHosts } = site;
  const leaderAt = async (at: string): Promise<string> => hostNameOf((await site.status(at)).leader ?? "");
  await site.settled();
  const host = await leaderAt("c1");
  const others = controlHosts.filter((one) => one !== host);
  const [observer = ""] = others;
  for (const one of furtherAddresses)
    await cluster.done(observer, ["addresses", "add", one, "--instance", "vm-a", "--edge", "lan"]);
  await leadStreamsAt(site, part === "leads" ? host : observer);
  await cluster.connect("before", address);
  await site.settled();
  // A change of the streams' leaders can cost the coordinator its lease.
  while ((await leaderAt(observer)) !== host) {
    await cluster.restart(await leaderAt(observer), "coordinator");
    await site.settled();
  }

  await site.machine(host).disk.stall();
  const stalledMs = performance.now();
  const note = (step: string): void => console.log(`${step} after ${Math.round(performance.now() - stalledMs)} ms`);
  await cluster.connect("meanwhile", address);
  const findings = async (): Promise<string> => JSON.stringify((await site.status(observer)).findings);
  await expect.poll(findings, often).toMatch(new RegExp(`${host}: [^"]*the disk does not answer`));
  note("named");
  await expect.poll(() => leaderAt(observer), often).toBeOneOf(others);
  note("another leader");

  await expectListsAndEvents(site, observer);
  note("complete lists and events");
  expect(await findings()).not.toMatch(/start it|start NATS|baton restore/);

  const move = ["remap", address, "--to", "vm-b", "--yes", "--linger", "200ms", "--wait", "draining"];
  await cluster.done(observer, move);
  note("remap");
  for (const group of ["before", "meanwhile"]) await cluster.expectAlive(group, "vm-a");
  await cluster.client.close("before");
  await endDrain(cluster, observer, "meanwhile");

  await cluster.powerOff("vm-b");
  await expect.poll(() => site.exec("vm-a", "ip", "-o", "address", "show", "eth0"), often).toContain(` ${address}/`);
  await cluster.connect("afterwards", address);
  await cluster.expectAlive("afterwards", "vm-a");
  note("failover");

  await site.machine(host).disk.thaw();
  await site.boot("vm-b");
  await site.settled();
  await expectCopies(cluster, host, controlHosts);
  await cluster.expectAlive("afterwards", "vm-a");
  note("healthy");
}

async function expectListsAndEvents(site: Site, observer: string): Promise<void> {
  for (const to of furtherAddresses) await site.cluster.client.open({ group: to, kind: "echo", to, count: 1 });
  for (const one of [address, ...furtherAddresses]) {
    const ports = await clientPorts(site, one);
    expect(ports.length).toBeGreaterThan(0);
    await expect.poll(() => listedPorts(site, observer, [one]), often).toEqual(ports);
  }
  const ports = await clientPorts(site, address);
  const history = (): Promise<readonly number[]> => listedPorts(site, observer, [address, "--since", "1h"]);
  await expect.poll(history, often).toEqual(ports);
  for (let reading = 0; reading < historyReadings; reading++) expect(await history()).toEqual(ports);
}

async function leadStreamsAt({ cluster }: Site, host: string): Promise<void> {
  const [program, ...prefix] = cluster.inside(host);
  const script = [process.execPath, join(import.meta.dirname, "stream-leader.script.ts")];
  const args = [cluster.at(host, "state/identity/coordinator.json"), `${cluster.address(host)}:4222`, host];
  await expect
    .poll(async () => JSON.parse(await runCommand(program, [...prefix, ...script, ...args])), often)
    .toEqual([]);
}

/** By the kernel of vm-a. */
async function clientPorts(site: Site, to: string): Promise<readonly number[]> {
  const sockets = await site.exec("vm-a", "ss", "-Htn", "state", "established", "src", to);
  return [...sockets.matchAll(/:(\d+)\s*$/gm)].map(([, port]) => Number(port)).toSorted((a, b) => a - b);
}

async function listedPorts({ cluster }: Site, host: string, args: readonly string[]): Promise<readonly number[]> {
  const { stdout } = await cluster.run(host, ["flows", ...args, "--json"]);
  const lines = stdout.split("\n").filter((line) => line !== "");
  const open = lines.flatMap((line) => JSON.parse(line) as Listed | Listed[]);
  const ports = open.filter(({ state, event }) => state === "open" || event === "opened").map((one) => one.peerPort);
  return [...new Set(ports)].toSorted((a, b) => a - b);
}
