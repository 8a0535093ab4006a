/** A secure cluster of a released version whose instances host the shards, and subscribers of its connection events. */
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, vi } from "vitest";
import type { ConnectionEvent } from "../../../src/core/api/connection-events.ts";
import type { ShardView } from "../../../src/core/api/views.ts";
import type { Judgement } from "../../../src/core/status/judge.ts";
import { type Release, releases, unpackCheckout } from "../../support/checkout.ts";
import { untilListed } from "../../system/secure/restoring.ts";
import { TypedCluster, type TypedOptions, waitMs } from "../../system/secure/typed-cluster.ts";
import { type Reader, readerScript, startReader } from "../../system/subscribers/event-source.ts";
import { instancesOf, UpgradedCluster } from "./upgraded-cluster.ts";

const asideScript = join(import.meta.dirname, "set-aside.script.ts");
const shards = 8;
/** All members share this machine, so its load must not count as theirs. */
const load = "loop,delay";
const settings = { BATON_SHARDS: String(shards), BATON_GOSSIP_LOAD: load, BATON_HOSTING_GOSSIP_LOAD: load };
export const patiently = { timeout: waitMs, interval: 1_000 };

export function eventsOf({ child, lines, notices }: Reader): ConnectionEvent[] {
  expect(child.exitCode ?? 0, notices.join("\n")).toBe(0);
  return lines.map((line) => JSON.parse(line));
}

export const idsOf = (events: readonly ConnectionEvent[]): string[] => events.map(({ id }) => id);
export const gapsOf = (events: readonly ConnectionEvent[]): string[] =>
  events.flatMap((event) => (event.event === "gap" ? `${event.cause} ${event.instance}` : []));

export type HostedCluster = Awaited<ReturnType<typeof startHosted>>;

export async function startHosted(release: Release, options: TypedOptions, resources: AsyncDisposableStack) {
  const released = resources.use(await unpackCheckout(releases[release])).root;
  const cluster = resources.use(await TypedCluster.create({ edge: "lan", ...options }));
  for (const host of ["c1", ...instancesOf(cluster)]) cluster.hostVariables.set(host, settings);
  const steps = new UpgradedCluster(cluster, released);
  await steps.start("--hosting");
  const identity = await cluster.done("c1", ["users", "add", "carol", "--role", "view"]);
  writeFileSync(cluster.at("carol.json"), JSON.stringify(identity), { mode: 0o600 });
  const asUser = { env: { BATON_IDENTITY: cluster.at("carol.json") } };

  /** Starts a process with the library of `checkout`. */
  const subscribe = (checkout: string, selection: object): Reader => {
    const inside = cluster.inside("vm-b", asUser);
    const args = [JSON.stringify(selection), checkout, "json"];
    return resources.use(startReader([...inside, process.execPath, readerScript, ...args]));
  };
  return {
    released,
    cluster,
    steps,
    subscribe,
    subscriptions: <T = unknown[]>(...args: string[]) => cluster.done<T>("vm-b", ["subscriptions", ...args], asUser),
    /** Reads the stored events with the released library, and sets the first one aside. Returns that event's id. */
    async setFirstAside(selection: object): Promise<string | undefined> {
      const args = [JSON.stringify({ ...selection, follow: false }), released];
      await using reader = startReader([...cluster.inside("vm-b", asUser), process.execPath, asideScript, ...args]);
      const [code] = await once(reader.child, "close", { signal: AbortSignal.timeout(waitMs) });
      expect(code, reader.notices.join("\n")).toBe(0);
      return reader.lines[0];
    },
    async readStored(checkout: string, selection: object): Promise<ConnectionEvent[]> {
      const reader = subscribe(checkout, { ...selection, follow: false });
      await once(reader.child, "close", { signal: AbortSignal.timeout(waitMs) });
      return eventsOf(reader);
    },
    /** Waits until these two instances hold both copies of each shard, and answer from them. */
    async untilHosted(hosts: readonly string[] = instancesOf(cluster)): Promise<void> {
      await untilListed<ShardView>(cluster, "c1", ["cluster", "shards"], (all) =>
        expect(all.map(({ primary, standby, complete }) => [[primary, standby].toSorted(), complete])).toEqual(
          Array(shards).fill([hosts, true]),
        ),
      );
    },
    async expectHealthy(everywhere: string): Promise<void> {
      const versions = async (): Promise<string[]> => {
        // The command fails unless the cluster is healthy.
        const { parts } = await steps.baton<Judgement>("status");
        return [...new Set(parts.filter(({ part }) => part !== "nats").flatMap((part) => Object.keys(part.versions)))];
      };
      const expectEverywhere = async () => expect(await versions()).toEqual([everywhere]);
      await vi.waitFor(expectEverywhere, { ...patiently, timeout: 2 * waitMs });
    },
  };
}
