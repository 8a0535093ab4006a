/** Steps that the tests of control hosts share. */
import { join } from "node:path";
import { expect, vi } from "vitest";
import { tryCommand } from "../../../services/lab/command.ts";
import { type TypedCluster, waitMs } from "./typed-cluster.ts";

export const address = "203.0.113.10";
export const streamNames = [
  "BATON_AUDIT",
  "BATON_CLUSTER",
  "BATON_CONNECTIONS",
  "BATON_FLOWS",
  "BATON_REMAPS",
  "KV_baton",
  "KV_baton_access",
];

export interface Stream {
  readonly replicas: number;
  /** The servers with a current copy, if there are several. */
  readonly holders: readonly string[];
  /** Of the history and the audit: number, subject and a hash of each message. */
  readonly messages: readonly string[];
}

/** What the host's NATS server shows its coordinator. Empty if it does not answer. */
export async function streamsAt(cluster: TypedCluster, host: string): Promise<Record<string, Stream>> {
  const [program, ...prefix] = cluster.inside(host);
  const script = [process.execPath, join(import.meta.dirname, "store.script.ts")];
  const args = [cluster.at(host, "state/identity/coordinator.json"), `${cluster.address(host)}:4222`];
  const { code, stdout } = await tryCommand(program, [...prefix, ...script, ...args], { timeoutMs: waitMs });
  return code === 0 ? (JSON.parse(stdout) as Record<string, Stream>) : {};
}

/** As `streamsAt`, but waits until the server answers. */
export async function storedAt(cluster: TypedCluster, host: string): Promise<Record<string, Stream>> {
  const answered = async (): Promise<Record<string, Stream>> => {
    const streams = await streamsAt(cluster, host);
    expect(streams).toHaveProperty("BATON_AUDIT");
    return streams;
  };
  return await vi.waitFor(answered, { timeout: waitMs, interval: 1_000 });
}

/** Waits until every stream and bucket has a current copy at these servers. `[]`: one copy, at `host`. */
export async function expectCopies(
  cluster: TypedCluster,
  host: string,
  holders: readonly string[],
  names: readonly string[] = streamNames,
): Promise<void> {
  const copies = async () =>
    Object.entries(await streamsAt(cluster, host)).map(([name, stream]) => [name, stream.replicas, stream.holders]);
  const wanted = names.map((name) => [name, Math.max(1, holders.length), holders]);
  await expect
    .poll(copies, { timeout: 2 * waitMs, interval: 2_000 })
    .toEqual(wanted)
    .catch((error: unknown) => {
      throw new Error(cluster.logEnds(), { cause: error });
    });
}

/** The messages of the history and the audit are still there, under the same numbers. */
export async function expectHistory(
  cluster: TypedCluster,
  host: string,
  before: Record<string, Stream>,
): Promise<void> {
  const now = await storedAt(cluster, host);
  for (const name of ["BATON_REMAPS", "BATON_AUDIT"]) {
    const earlier = before[name]?.messages ?? [];
    expect(earlier.length, name).toBeGreaterThan(0);
    expect(now[name]?.messages.slice(0, earlier.length), name).toEqual(earlier);
  }
}

/** A cluster of c1, gw1, vm-a and vm-b. The group "at-a" has connections to vm-a, which has the address. */
export async function beginCluster(cluster: TypedCluster): Promise<void> {
  const { joins } = await cluster.init("c1", ["--gateways", "gw1", "--agents", "vm-a,vm-b"]);
  for (const { name, command } of joins) await cluster.join(name, command);
  await cluster.eventually("c1", ["addresses", "add", address, "--instance", "vm-a"]);
  await cluster.connect("at-a", address);
}

export async function remap(cluster: TypedCluster, host: string, target: string): Promise<void> {
  await cluster.eventually(host, [
    "remap",
    address,
    "--to",
    target,
    "--yes",
    "--linger",
    "200ms",
    "--wait",
    "draining",
  ]);
}

/** Closes the connections that keep a drain open, and waits for its end. */
export async function endDrain(cluster: TypedCluster, host: string, group: string): Promise<void> {
  await cluster.client.close(group);
  await expect
    .poll(() => cluster.eventually(host, ["remaps", "--open"]), { timeout: waitMs, interval: 1_000 })
    .toEqual([])
    .catch((error: unknown) => {
      throw new Error(cluster.logEnds(), { cause: error });
    });
}
