/** Clients of some addresses of a typed cluster. Their own log judges the connection events. */
import { expect, vi } from "vitest";
import { hostOf } from "../../../services/lab/lab.ts";
import type { ConnectionEvent } from "../../../src/core/api/connection-events.ts";
import { until } from "../../support/until.ts";
import { differences } from "../../system/connection-log/compare.ts";
import type { Logged, TrafficCalls } from "../../system/connection-log/traffic.script.ts";
import { Actor } from "../../system/kernel/actor.ts";
import { type TypedCluster, waitMs } from "../../system/secure/typed-cluster.ts";
import { instancesOf } from "./upgraded-cluster.ts";

/** The connections that one `hold` opens to each address. */
export const groupSize = 8;
const passedConnections = 100;

export type LoggedClients = Awaited<ReturnType<typeof startLoggedClients>>;

export async function startLoggedClients(
  cluster: TypedCluster,
  addresses: readonly string[],
  resources: AsyncDisposableStack,
) {
  const script = "../connection-log/traffic.script.ts";
  const actorAt = async (host: string): Promise<Actor<TrafficCalls>> =>
    resources.use(await Actor.start<TrafficCalls>({ name: hostOf(cluster.lab, host).namespace }, script));
  for (const name of instancesOf(cluster)) await (await actorAt(name)).call("serve", name);
  const client = await actorAt("client1");
  const held = new Set<string>();
  const log: Logged[] = [];
  return {
    async hold(...groups: string[]): Promise<void> {
      for (const group of groups) {
        await client.call("hold", group, addresses);
        held.add(group);
      }
    },
    /** Default: all groups. */
    async release(groups: readonly string[] = [...held]): Promise<void> {
      for (const group of groups) if (held.delete(group)) await client.call("release", group);
    },
    /** Makes short connections until the next `expectEvents`. */
    start: () => client.call("start", addresses, addresses.length),
    async pass(): Promise<void> {
      const wanted = (await client.call("ended")) + passedConnections;
      await until("further short connections", waitMs, async () => (await client.call("ended")) >= wanted);
    },
    /** The instances at which the ended connections to `address` have begun since then. */
    servers: (address: string, sinceMs: number): string[] => [
      ...new Set(log.filter((one) => one.address === address && one.opening[0] >= sinceMs).map((one) => one.instance)),
    ],
    /** No connection has broken. Each ended one has its two events under one id, and each held one has one id. */
    async expectEvents(read: () => readonly ConnectionEvent[]): Promise<void> {
      const stopped = await client.call("stop");
      expect(stopped.failures).toEqual([]);
      log.push(...stopped.log);
      const compare = (): void => {
        const { ended, open, gaps } = sorted(read());
        expect(differences(log, [...ended, ...gaps]).slice(0, 5), JSON.stringify(gaps)).toEqual([]);
        expect(open, "the ids of open connections").toHaveLength(groupSize * addresses.length * held.size);
      };
      await vi.waitFor(compare, { timeout: waitMs, interval: 1_000 });
    },
  };
}

/** Drops repeated events, as every subscriber must. */
function sorted(all: readonly ConnectionEvent[]) {
  const events = [...Map.groupBy(all, ({ id }) => id).values()].flatMap((same) => same.slice(0, 1));
  const others = events.filter((event) => event.event !== "gap");
  expect(others.filter(({ direction }) => direction === "out")).toEqual([]);
  const closed = new Set(others.filter(({ event }) => event === "closed").map(({ connection }) => connection));
  return {
    // An `opened` of version 0.5.0 has no direction, while its `closed` may have one.
    ended: others.filter(({ connection }) => closed.has(connection)).map(({ direction: _, ...rest }) => rest),
    open: others.filter(({ connection }) => !closed.has(connection)),
    gaps: events.filter((event) => event.event === "gap"),
  };
}
