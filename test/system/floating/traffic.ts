/** Groups of checked connections and UDP flows to a floating address. */
import { expect } from "vitest";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import { until } from "../lab-fixture.ts";
import { expectWhole } from "../live-remap.ts";
import { type Site, withinMs } from "./site.ts";

const count = 10;

export class Traffic {
  readonly #ends: { readonly to: string; readonly from?: string };
  readonly #clients: readonly Client[];
  readonly #hasUdp: boolean;
  readonly #slowness: number;
  /** The server of each group. */
  readonly #groups = new Map<string, string>();
  readonly #groupsWithFlows = new Set<string>();

  /**
   * `udp`: the servers answer datagrams from the floating address. `slowness`: divides the rates, for an emulated server.
   * `outside`: the clients connect from the floating address to this one.
   */
  constructor(
    lan: Pick<Site, "address" | "client">,
    { from = ["near", "far"], udp = true, slowness = 1, outside = "" } = {},
  ) {
    this.#slowness = slowness;
    this.#ends = outside === "" ? { to: lan.address } : { to: outside, from: lan.address };
    this.#clients = from.map((name) => lan.client(name));
    this.#hasUdp = udp;
  }

  /** Opens connections that ask, that are pushed to and that stay idle, and expects this server to answer them. */
  async open(group: string, server: string): Promise<void> {
    const common = { group, ...this.#ends, count, timeoutMs: withinMs };
    const intervalMs = 100 * this.#slowness;
    for (const client of this.#clients) {
      if (this.#hasUdp) await client.datagrams({ ...common, count: 3, intervalMs });
      await client.open({ ...common, kind: "echo", intervalMs });
      await client.open({ ...common, kind: "push", intervalMs });
      await client.open({ ...common, kind: "upload", count: 1, bytesPerSecond: 500_000 / this.#slowness });
      await client.open({ ...common, group: `${group} idle`, kind: "echo" });
    }
    this.#groups.set(group, server);
    if (this.#hasUdp) this.#groupsWithFlows.add(group);
    await this.expectProgress();
  }

  async expectProgress(): Promise<void> {
    for (const client of this.#clients)
      for (const [group, server] of this.#groups) {
        const report = () => client.report({ group, records: true });
        const before = await report();
        let stalled = before.records;
        await until(`the connections of ${group} to continue`, withinMs, async () => {
          const { kinds, records } = await report();
          for (const kind of kinds) expectWhole(kind, "open", server);
          stalled = records.filter(({ bytes }, index) => bytes <= (before.records[index]?.bytes ?? 0));
          return stalled.length === 0;
        }).catch((error: Error) => {
          error.message += `; stalled at ${this.#ends.to}: ${JSON.stringify(stalled.slice(0, 3))}`;
          throw error;
        });
      }
  }

  /** Ends a group, and expects that none of its connections has broken and no flow has changed its server. */
  async close(group: string): Promise<void> {
    await this.expectProgress();
    await this.closeFlows(group);
    const server = this.#groups.get(group) ?? "";
    this.#groups.delete(group);
    for (const client of this.#clients) {
      for (const kind of await client.ping(`${group} idle`)) expectWhole(kind, "open", server);
      for (const name of [group, `${group} idle`])
        for (const kind of await client.close(name)) expectWhole(kind, "closed", server);
    }
  }

  /** Ends only the UDP flows of a group, and expects that none has changed its server. */
  async closeFlows(group: string): Promise<void> {
    if (!this.#groupsWithFlows.delete(group)) return;
    for (const client of this.#clients) {
      const { foreign, servers } = await client.collect(group, { end: true });
      expect({ foreign, servers }).toEqual({ foreign: 0, servers: { [this.#groups.get(group) ?? ""]: 3 } });
    }
  }

  /** Opens short connections all the time, until {@link endVisits}. */
  async visit(everyMs = 25): Promise<void> {
    for (const client of this.#clients) await client.visit(this.#ends.to, everyMs);
  }

  /** Waits until this server has answered so many further short connections of each client. */
  async untilVisited(server: string, visits = 1): Promise<void> {
    const served = async (client: Client) =>
      (await client.report()).visits.filter((visit) => visit.server === server).length;
    await Promise.all(
      this.#clients.map(async (client) => {
        const before = await served(client);
        await until(`short connections to ${server}`, withinMs, async () => (await served(client)) >= before + visits);
      }),
    );
  }

  /** Expects that none of the short connections has failed. */
  async endVisits(): Promise<void> {
    for (const client of this.#clients) {
      const visits = await client.rest();
      expect(visits).not.toEqual([]);
      expect(visits.filter(({ failure }) => failure !== undefined)).toEqual([]);
    }
  }

  /** Waits until all connections of the group that send have been reset. */
  async expectReset(group: string): Promise<void> {
    this.#groups.delete(group);
    for (const client of this.#clients)
      await until(`the resets of ${group}`, withinMs, async () => {
        const asking = (await client.report({ group })).kinds.find(({ kind }) => kind === "echo");
        return asking?.failures["reset"] === count;
      });
  }
}
