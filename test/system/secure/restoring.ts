/** The commands of docs/operations/backup.md on the hosts of a typed cluster, and what must work afterwards. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { expect, vi } from "vitest";
import { Identity } from "../../../src/cluster/authority/identity.ts";
import { endpointsFile } from "../../../src/cluster/rpc/known-endpoints.ts";
import { address, endDrain, remap } from "./grown-cluster.ts";
import { type Joined, type TypedCluster, type Typing, waitMs } from "./typed-cluster.ts";

export const publicAddress = address;

export interface Restored extends Joined {
  readonly reconnect: string | null;
  readonly notes: readonly string[];
}

/** Returns the file, which outlasts the host. */
export async function backUp(cluster: TypedCluster, host: string, name = "baton.backup"): Promise<string> {
  const file = join(cluster.directory, name);
  await cluster.done(host, ["backup", file, "--directory", cluster.at(host)]);
  return file;
}

export async function restore(cluster: TypedCluster, host: string, file: string, typing?: Typing): Promise<Restored> {
  const restored = await cluster.done<Restored>(host, ["restore", file, "--directory", cluster.at(host)], typing);
  cluster.start(host, restored, typing);
  return restored;
}

/** Types the line that `baton restore` has printed, and restarts the services that it names. */
export async function reconnect(cluster: TypedCluster, host: string, { reconnect: line }: Restored): Promise<void> {
  const args = [...(line ?? "").split(" ").slice(1), "--directory", cluster.at(host)];
  const { toRestart } = await cluster.eventually<{ toRestart: string[] }>(host, args);
  for (const service of toRestart) await cluster.restart(host, service);
}

/** Waits until exactly these instances are connected. */
export async function untilConnected(cluster: TypedCluster, host: string, names: readonly string[]): Promise<void> {
  await untilListed<{ name: string; connected: boolean }>(cluster, host, ["instances"], (all) =>
    expect(all.filter(({ connected }) => connected).map(({ name }) => name)).toEqual(names),
  );
}

/** Repeats a command that prints a list until `check` does not throw. */
export async function untilListed<Item>(
  cluster: TypedCluster,
  host: string,
  args: readonly string[],
  check: (items: readonly Item[]) => void,
): Promise<void> {
  const attempt = async (): Promise<void> => check(await cluster.eventually<Item[]>(host, args));
  await vi.waitFor(attempt, { timeout: waitMs, interval: 500 }).catch((error: Error) => {
    error.message += `\n${cluster.logEnds()}`;
    throw error;
  });
}

/** A cluster with vm-a and vm-b, and the connections `first` to vm-a. */
export async function startSecure(cluster: TypedCluster, first = "c1"): Promise<void> {
  const gateway = first === "gw1" ? ["--gateway"] : ["--gateways", "gw1"];
  const { joins } = await cluster.init(first, [...gateway, "--agents", "vm-a,vm-b"]);
  await Promise.all(joins.map(({ name, command }) => cluster.join(name, command)));
  await cluster.eventually(first, ["addresses", "add", publicAddress, "--instance", "vm-a"]);
  await cluster.connect("first", publicAddress);
}

/** The address is at vm-a with the connections `group`. A remap to vm-b, a join of vm-c and its revocation work. */
export async function expectWorking(cluster: TypedCluster, host: string, group = "first"): Promise<void> {
  await untilConnected(cluster, host, ["vm-a", "vm-b"]);
  await cluster.expectAlive(group, "vm-a");
  await cluster.add(host, "vm-c", "agent");
  await remap(cluster, host, "vm-b");
  await cluster.connect("later", publicAddress);
  await untilConnected(cluster, host, ["vm-a", "vm-b", "vm-c"]);
  await cluster.done(host, ["nodes", "revoke", "vm-c"]);
  await untilConnected(cluster, host, ["vm-a", "vm-b"]);
  await cluster.expectAlive(group, "vm-a");
  await cluster.expectAlive("later", "vm-b");
  await endDrain(cluster, host, group);
}

/** Waits until each of these nodes has asked a coordinator whom to trust, and refuses the certificates with these numbers. */
export async function untilTrusting(
  cluster: TypedCluster,
  hosts: readonly string[],
  revoked: readonly string[],
): Promise<void> {
  for (const host of hosts) {
    const file = cluster.at(host, "state/identity", host.startsWith("gw") ? "gateway.json" : "agent.json");
    const known = () => existsSync(endpointsFile(file)) && Identity.read(file).trust.revoked;
    await expect.poll(known, { timeout: waitMs }).toEqual(expect.arrayContaining([...revoked]));
  }
}
