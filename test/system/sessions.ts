/** Groups of TCP connections and UDP flows with continuous traffic, for suites that ask which instance serves which port. */
import { expect } from "vitest";
import type { Client } from "../../services/lab/traffic/driver.ts";
import { ports } from "../../services/lab/traffic/protocol.ts";
import { type LabFixture, until } from "./lab-fixture.ts";
import { expectWhole } from "./live-remap.ts";

/** Connections and flows of each kind in a group. */
export const sessionsPerKind = 5;
const withinMs = 20_000;
/** On a busy machine an agent lists its UDP flows less often, and notices their end late. */
export const drainMaxMs = 90_000;

/** The instances that serve the ports of HTTP and UDP, and all other ports. */
export interface Servers {
  readonly web: string;
  readonly rest: string;
}

export const webPorts = `tcp/${ports.http},udp/${ports.datagrams}`;

export class Sessions {
  readonly #client: Client;
  readonly #fixture: LabFixture;
  readonly #groups = new Map<string, Servers>();

  constructor(fixture: LabFixture) {
    this.#client = fixture.client();
    this.#fixture = fixture;
  }

  /** Opens a group, expects these servers to answer it, and expects all other groups to continue. */
  async open(group: string, rest: string, web = rest): Promise<void> {
    // For a moment after a switch, new UDP flows still go to the previous holder.
    await until(
      "UDP to settle",
      withinMs,
      async () => !/set udp_settling[^}]*elements/.test(await this.#fixture.nft(web, "list sets inet")),
    );
    const common = { group, to: this.#fixture.publicAddress, count: sessionsPerKind };
    await this.#client.datagrams({ ...common, intervalMs: 50 });
    await this.#client.open({ ...common, kind: "echo", intervalMs: 50 });
    await this.#client.open({ ...common, kind: "download", bytesPerSecond: 200_000 });
    this.#groups.set(group, { web, rest });
    await this.expectProgress();
  }

  async expectProgress(): Promise<void> {
    for (const [group, { web, rest }] of this.#groups) {
      const report = () => this.#client.report({ group, records: true });
      const before = await report();
      for (const kind of before.kinds) expectWhole(kind, "open", kind.kind === "echo" ? rest : web);
      await until(`all connections of ${group} to continue`, withinMs, async () =>
        (await report()).records.every(({ bytes }, index) => bytes > (before.records[index]?.bytes ?? 0)),
      );
    }
  }

  /** Ends a group, and expects that it has lost nothing and has never changed its servers. */
  async close(group: string): Promise<void> {
    const { web = "", rest = "" } = this.#groups.get(group) ?? {};
    this.#groups.delete(group);
    const { lostAtMs, foreign, servers } = await this.#client.collect(group, { end: true });
    expect({ lostAtMs, foreign, servers }).toEqual({ lostAtMs: [], foreign: 0, servers: { [web]: sessionsPerKind } });
    for (const kind of await this.#client.close(group)) expectWhole(kind, "closed", kind.kind === "echo" ? rest : web);
  }
}

/** What `baton addresses` says about the fixture's address. */
export async function listedAddress(fixture: LabFixture): Promise<unknown> {
  const listed = (await fixture.baton("addresses")).json.flat() as { address: string }[];
  return listed.find(({ address }) => address === fixture.publicAddress);
}

/** A holder remembers its UDP clients for two minutes, with or without a remap. */
export async function forgetUdpClients(fixture: LabFixture): Promise<void> {
  for (const { name: host } of fixture.lab.plan.hosts.filter(({ role }) => role === "instance"))
    for (const [name] of (await fixture.nft(host, "list sets inet")).matchAll(/\w*contacted\w*/g))
      await fixture.nft(host, `flush set inet baton ${name}`);
}
