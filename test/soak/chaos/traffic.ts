/** The clients of one address in the chaos run. They check every byte, and remember which instance has each connection. */
import { expect } from "vitest";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import { expectProgress } from "../../system/edges/live-suite.ts";
import { until } from "../../system/lab-fixture.ts";

const count = 2;
const withinMs = 60_000;
const datagrams = "datagrams";

export class ChaosTraffic {
  readonly #client: Client;
  readonly #to: string;
  /** The instances that serve each open group, oldest group first. */
  readonly #groups = new Map<string, readonly string[]>();
  #opened = 0;
  #hasDatagrams = false;

  constructor(client: Client, to: string) {
    this.#client = client;
    this.#to = to;
  }

  /** The open groups, oldest first. `accepts` is asked about each instance of a group. */
  groups(accepts: (server: string) => boolean = () => true): string[] {
    return [...this.#groups].filter(([, servers]) => servers.some(accepts)).map(([group]) => group);
  }

  /** Opens connections of every kind. Each must reach one of these instances. */
  async open(allowed: readonly string[]): Promise<void> {
    const [client, group] = [this.#client, `${this.#to} #${++this.#opened}`];
    const common = { group, to: this.#to, count, timeoutMs: withinMs };
    await Promise.all([
      client.open({ ...common, group: idle(group), kind: "echo" }),
      ...(["echo", "push", "websocket"] as const).map((kind) => client.open({ ...common, kind, intervalMs: 200 })),
      ...(["download", "upload"] as const).map((kind) =>
        client.open({ ...common, kind, count: 1, bytesPerSecond: 200_000 }),
      ),
    ]);
    await this.#expectAll(group, "open");
    const servers = [...new Set((await this.#records(group)).map(({ server }) => server))];
    expect(allowed, `the instances that have accepted ${group}`).toEqual(expect.arrayContaining(servers));
    this.#groups.set(group, servers);
  }

  async expectAlive(): Promise<void> {
    await Promise.all(
      this.groups().map(async (group) => {
        await this.#expectAll(group, "open");
        await Promise.all([expectProgress(this.#client, group), this.#client.ping(idle(group))]);
        await this.#expectAll(group, "open");
      }),
    );
  }

  async close(groups: readonly string[]): Promise<void> {
    await this.#end(groups);
    for (const group of groups) await this.#expectAll(group, "closed");
  }

  /** An idle client may notice the reset only when it closes its connection. */
  async expectReset(groups: readonly string[]): Promise<void> {
    await this.#end(groups);
    for (const group of groups)
      expect((await this.#records(group)).filter(({ failure }) => failure !== "reset")).toEqual([]);
  }

  /** Begins short connections, and UDP flows on request. */
  async beginPassing(hasDatagrams: boolean): Promise<void> {
    await this.#client.visit(this.#to, 100);
    this.#hasDatagrams = hasDatagrams;
    if (!hasDatagrams) return;
    await this.#client.datagrams({ group: datagrams, to: this.#to, count, intervalMs: 100 });
    await until(`an answer in each UDP flow to ${this.#to}`, withinMs, async () => {
      const { servers } = await this.#client.collect(datagrams, { end: false });
      return !("" in servers);
    });
  }

  /** No short connection has failed. `flowsStay`: each UDP flow has lost nothing, and has kept its instance. */
  async endPassing(flowsStay: boolean): Promise<void> {
    const failed = (await this.#client.rest()).filter(({ failure }) => failure !== undefined);
    expect(failed, `short connections to ${this.#to}`).toEqual([]);
    if (!this.#hasDatagrams) return;
    const { foreign, servers, lostAtMs } = await this.#client.collect(datagrams, { end: true });
    const moved = Object.keys(servers).filter((names) => names.includes(","));
    const expected = { foreign: 0, ...(flowsStay && { moved: [], lostAtMs: [] }) };
    expect({ foreign, moved, lostAtMs }, `UDP flows to ${this.#to}`).toMatchObject(expected);
  }

  async #end(groups: readonly string[]): Promise<void> {
    for (const group of groups) this.#groups.delete(group);
    await Promise.all(groups.flatMap((group) => [group, idle(group)]).map((group) => this.#client.close(group)));
  }

  async #expectAll(group: string, wanted: "open" | "closed"): Promise<void> {
    const others = (await this.#records(group)).filter(({ state }) => state !== wanted);
    expect(others, `connections of ${group} that are not ${wanted}`).toEqual([]);
  }

  async #records(group: string) {
    const reports = [group, idle(group)].map((name) => this.#client.report({ group: name, records: true }));
    return (await Promise.all(reports)).flatMap(({ records }) => records);
  }
}

function idle(group: string): string {
  return `${group} idle`;
}
