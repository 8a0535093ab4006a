/** Traffic of every kind through remaps, for the tests of all edges. */
import { expect } from "vitest";
import type { RemapJson } from "../../../services/lab/demo/baton.ts";
import { reachedAt } from "../../../services/lab/foreign/advice.ts";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import { type LabFixture, until } from "../lab-fixture.ts";
import { expectWhole } from "../live-remap.ts";

/** Longer than TCP's retransmissions after a gap of some seconds. */
const withinMs = 60_000;
const flows = 8;

export interface LiveOptions {
  /** Default: the first address of the lab. */
  readonly address?: string;
  readonly clients?: readonly string[];
  /** Further options of each remap. */
  readonly options?: readonly string[];
  /** False: only TCP must keep its server. */
  readonly udp?: boolean;
  /** During the flip, the edge may send answers from another public address. */
  readonly aliased?: boolean;
}

export class LiveTraffic {
  readonly #fixture: LabFixture;
  readonly #clients: readonly Client[];
  readonly #options: readonly string[];
  readonly #udp: boolean;
  readonly #aliased: boolean;
  readonly address: string;
  readonly #to: string;
  /** The server of each group of connections. */
  readonly #servers = new Map<string, string>();
  #groups = 0;

  constructor(
    fixture: LabFixture,
    { address, clients = ["client1"], options = [], udp = true, aliased = false }: LiveOptions = {},
  ) {
    this.#udp = udp;
    this.#aliased = aliased;
    this.#fixture = fixture;
    this.#clients = clients.map((host) => fixture.client(host));
    this.#options = options;
    this.address = address ?? fixture.publicAddress;
    this.#to = address ?? reachedAt(fixture.lab.plan);
  }

  /** Opens TCP that asks, pushes, idles and fills packets in both directions, and UDP flows. */
  async open(server: string): Promise<void> {
    const [group, to] = [`group-${++this.#groups}`, this.#to];
    this.#servers.set(group, server);
    for (const client of this.#clients) {
      await client.open({ group, to, kind: "echo", count: flows, intervalMs: 200 });
      await client.open({ group, to, kind: "push", count: flows, intervalMs: 200 });
      await client.open({ group: `${group}-idle`, to, kind: "echo", count: flows });
      for (const kind of ["download", "upload"] as const)
        await client.open({ group, to, kind, count: 1, bytesPerSecond: 200_000 });
      await client.datagrams({ group, to, count: flows, intervalMs: 200 });
    }
    await this.expectAlive();
  }

  /** Moves the address while clients open short connections, and checks everything. */
  async move(target: string, ...more: readonly string[]): Promise<RemapJson> {
    for (const client of this.#clients) await client.visit(this.#to, 100);
    const remap = await this.follow(await this.begin(target, ...more), "draining");
    await this.expectVisitsAt(target);
    await this.expectAlive();
    return remap;
  }

  async begin(target: string, ...more: readonly string[]): Promise<string> {
    const options = ["--yes", "--linger", "200ms", "--udp-idle", "8s", ...this.#options, ...more];
    const result = await this.#fixture.baton("remap", this.address, "--to", target, ...options);
    if (result.code !== 0) throw new Error(await this.#fixture.explain(result));
    return (result.json.at(-1) as RemapJson).id;
  }

  follow(id: string, phase: RemapJson["phase"]): Promise<RemapJson> {
    return this.#fixture.follow(id, (remap) => remap.phase === phase, 2 * withinMs);
  }

  /** Ends the visits. None has failed, and new ones reach the server. */
  async expectVisitsAt(server: string): Promise<void> {
    for (const client of this.#clients) {
      expect((await client.rest()).filter(({ failure }) => failure !== undefined)).toEqual([]);
      await client.visit(this.#to, 100);
      await until(`new connections to reach ${server}`, withinMs, async () => {
        const { visits } = await client.report();
        return visits.length >= 8 && visits.slice(-8).every((visit) => visit.server === server);
      });
      await client.rest();
    }
  }

  /** Every connection and flow gets further answers from the server that has accepted it. */
  async expectAlive({ udp = this.#udp } = {}): Promise<void> {
    for (const client of this.#clients) {
      await client.mark();
      for (const [group, server] of this.#servers) {
        await expectProgress(client, group);
        for (const kind of await client.ping(`${group}-idle`))
          if (kind.group === `${group}-idle`) expectWhole(kind, "open", server);
        for (const kind of (await client.report({ group })).kinds) expectWhole(kind, "open", server);
        if (udp) await expectAnswers(client, group, server, this.#aliased);
      }
    }
  }

  /** Closes everything, and waits until no remap is open. */
  async end(): Promise<void> {
    for (const client of this.#clients)
      for (const [group, server] of this.#servers) {
        await client.collect(group, { end: true });
        for (const name of [group, `${group}-idle`])
          for (const kind of await client.close(name)) if (kind.group === name) expectWhole(kind, "closed", server);
      }
    this.#servers.clear();
    const open = async () => (await this.#fixture.baton("remaps", "--open")).json.at(-1);
    await expect.poll(open, { timeout: 3 * withinMs, interval: 2_000 }).toEqual([]);
  }
}

export async function expectProgress(client: Client, group: string): Promise<void> {
  const read = async () => (await client.report({ group, records: true })).records ?? [];
  const before = new Map((await read()).map(({ id, bytes }) => [id, bytes]));
  const stuck = async () => (await read()).filter(({ id, bytes }) => bytes === before.get(id));
  expect(before.size).toBeGreaterThan(0);
  await expect.poll(stuck, { timeout: withinMs, interval: 300 }).toEqual([]);
}

async function expectAnswers(client: Client, group: string, server: string, aliased: boolean): Promise<void> {
  const read = () => client.collect(group, { end: false });
  const before = await read();
  await until(`answers in the UDP flows of ${group}`, withinMs, async () => {
    const now = await read();
    return now.sent - now.lostAtMs.length >= before.sent - before.lostAtMs.length + 3 * flows;
  });
  expect(await read()).toMatchObject({ foreign: aliased ? before.foreign : 0, servers: { [server]: flows } });
}

/** One remap under traffic, until its drain has ended. */
export async function moveOnce(traffic: LiveTraffic, [source, target] = ["vm-a", "vm-b"]): Promise<RemapJson> {
  await traffic.open(source);
  const remap = await traffic.move(target);
  await traffic.end();
  return remap;
}

/** To and fro, and a chain of three instances. Each has connections of its own from the time when it held the address. */
export async function runLiveSuite(traffic: LiveTraffic, [a, b, c] = ["vm-a", "vm-b", "vm-c"]): Promise<RemapJson> {
  await traffic.open(a);
  const first = await traffic.move(b);
  await traffic.open(b);
  await traffic.move(c);
  await traffic.open(c);
  await traffic.move(a);
  await traffic.end();
  return first;
}
