/** Unusual TCP, and connections between instances through their public addresses, while both families move. */
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { firstPublicAddresses } from "../../../../services/lab/addresses.ts";
import type { Client } from "../../../../services/lab/traffic/driver.ts";
import { ports } from "../../../../services/lab/traffic/protocol.ts";
import { DualLab, eventually, families, instances, soon } from "../../dual-lab.ts";
import { addressesOf } from "../../lab-fixture.ts";
import { expectWhole } from "../../live-remap.ts";

type Family = (typeof families)[number];
type Instance = (typeof instances)[number];

/** The descriptors of both ends. */
interface Connection {
  readonly client: number;
  readonly instance: Instance;
  readonly server: number;
}

const listeningPort = 9_000;
/** Both ends of a simultaneous open have this port. */
const meetingPort = { "vm-a": 9_001, "vm-b": 9_002 } as const;
const count = 3;

/** As synproxy's manual sets it up, for the port of the pushing server. */
const synproxy = `table inet proxy {
  chain early { type filter hook prerouting priority raw; iifname "eth0" tcp dport ${ports.push} tcp flags syn notrack; }
  chain input {
    type filter hook input priority filter
    iifname "eth0" tcp dport ${ports.push} ct state invalid,untracked synproxy mss 1440 wscale 7 timestamp sack-perm
    tcp dport ${ports.push} ct state invalid drop
  }
}`;

/** As a firewall does, so that the first SYN of a simultaneous open is not refused. */
const noResets = `table inet quiet {
  chain output { type filter hook output priority filter; tcp sport { ${Object.values(meetingPort)} } tcp flags & rst == rst drop; }
}`;

/** `to`: 0 is the address that moves from vm-a to vm-b, 1 the address that vm-b keeps. */
const hairpins = [
  { what: "from the source to its own address", from: "vm-a", to: 0, before: "vm-a" },
  { what: "from the source to another address", from: "vm-a", to: 1, before: "vm-b" },
  { what: "from the target to the address that moves", from: "vm-b", to: 0, before: "vm-a" },
  { what: "from the target to its own other address", from: "vm-b", to: 1, before: "vm-b" },
] as const;

describe("a remap of an IPv4 and an IPv6 address", () => {
  let lab: DualLab;
  let clients: Record<"client1" | Instance, Client>;
  const listeners = { "vm-a": -1, "vm-b": -1 };
  const old = {} as Record<Family, Record<"plain" | "fastOpen" | "simultaneous", Connection>>;
  const connections: Connection[] = [];
  const groups: [Client, string][] = [];

  const sysctl = (host: string, setting: string) => lab.fixture.exec(host, "sysctl", "-qw", `net.${setting}`);
  const counter = async (host: string, name: string) =>
    Number(/ (\d+) /.exec(await lab.fixture.exec(host, "nstat", "-asz", name))?.[1]);

  async function open(host: keyof typeof clients, group: string, kind: "echo" | "push", to: string, server: Instance) {
    groups.push([clients[host], group]);
    const opened = await clients[host].open({ group, kind, to, count, ...(kind === "push" && { intervalMs: 20 }) });
    expectOpen(opened, server);
  }

  function expectOpen(kinds: Awaited<ReturnType<Client["ping"]>>, server: Instance): void {
    expect(kinds).toHaveLength(1);
    for (const kind of kinds) expectWhole(kind, "open", server);
  }

  async function openWithCookies(family: Family, instance: Instance): Promise<void> {
    const before = await counter(instance, "TcpExtSyncookiesRecv");
    await sysctl(instance, "ipv4.tcp_syncookies=2");
    await open("client1", `cookies ${family} ${instance}`, "echo", addressesOf[family].publicAddress, instance);
    await sysctl(instance, "ipv4.tcp_syncookies=1");
    expect(await counter(instance, "TcpExtSyncookiesRecv")).toBe(before + count);
  }

  async function openThroughProxy(family: Family, instance: Instance): Promise<void> {
    const validCookies = async () => {
      const lines = (await lab.fixture.exec(instance, "cat", "/proc/net/stat/synproxy")).trim().split("\n").slice(1);
      return lines.reduce((sum, line) => sum + Number.parseInt(line.split(/\s+/)[3] ?? "", 16), 0);
    };
    const before = await validCookies();
    await open("client1", `proxy ${family} ${instance}`, "push", addressesOf[family].publicAddress, instance);
    expect(await validCookies()).toBeGreaterThanOrEqual(before + count);
  }

  /** The first connection to an instance gets its cookie for Fast Open, and later ones use it. */
  async function connect(family: Family, instance: Instance): Promise<Connection> {
    const { clientAddress, publicAddress } = addressesOf[family];
    const client = await lab.peers.client1.call("connect", [clientAddress, 0], [publicAddress, listeningPort], {
      fastOpen: true,
    });
    await vi.waitFor(() => lab.peers.client1.call("send", client, "first"), soon);
    const server = await lab.peers[instance].call("accept", listeners[instance]);
    await eventually(() => lab.peers[instance].call("receive", server), "first");
    connections.push({ client, instance, server });
    return { client, instance, server };
  }

  async function connectFast(family: Family, instance: Instance): Promise<Connection> {
    const before = await counter(instance, "TcpExtTCPFastOpenPassive");
    const connection = await connect(family, instance);
    expect(await counter(instance, "TcpExtTCPFastOpenPassive")).toBe(before + 1);
    return connection;
  }

  async function meet(family: Family, instance: Instance): Promise<Connection> {
    const { clientAddress, publicAddress, privateOf } = addressesOf[family];
    const port = meetingPort[instance];
    // The instance begins, because a holder gives a SYN without a socket to the source (D22).
    const server = await lab.peers[instance].call("connect", [privateOf[instance], port], [clientAddress, port]);
    const client = await lab.peers.client1.call("connect", [clientAddress, port], [publicAddress, port]);
    connections.push({ client, instance, server });
    await expectTalk({ client, instance, server });
    return { client, instance, server };
  }

  async function expectTalk({ client, instance, server }: Connection, priority: "normal" | "urgent" = "normal") {
    const [near, far] = [
      { peer: lab.peers.client1, fd: client },
      { peer: lab.peers[instance], fd: server },
    ];
    for (const [from, to] of [
      [near, far],
      [far, near],
    ] as const) {
      await vi.waitFor(() => from.peer.call("send", from.fd, "!", priority), soon);
      await eventually(() => to.peer.call("receive", to.fd, priority), "!");
    }
  }

  beforeAll(async () => {
    lab = await DualLab.start("edges");
    const { fixture } = lab;
    clients = { client1: fixture.client(), "vm-a": fixture.client("vm-a"), "vm-b": fixture.client("vm-b") };
    await fixture.nft("client1", noResets);
    for (const host of instances) {
      await sysctl(host, "ipv4.tcp_fastopen=0x403");
      await sysctl(host, "netfilter.nf_conntrack_tcp_loose=0");
      await fixture.nft(host, synproxy);
      listeners[host] = await lab.peers[host].call("listen", listeningPort);
    }
    for (const family of families) {
      await openWithCookies(family, "vm-a");
      await openThroughProxy(family, "vm-a");
      const plain = await connect(family, "vm-a");
      old[family] = { plain, fastOpen: await connectFast(family, "vm-a"), simultaneous: await meet(family, "vm-a") };
      for (const { what, from, to, before } of hairpins)
        await open(from, `old ${family} ${what}`, "echo", firstPublicAddresses[to][family], before);
    }
    await lab.remap("vm-b");
  }, 180_000);

  afterAll(() => lab?.[Symbol.asyncDispose]());

  describe.each(families)("over %s", (family) => {
    it("keeps and opens connections with SYN cookies", async () => {
      expectOpen(await clients.client1.ping(`cookies ${family} vm-a`), "vm-a");
      await openWithCookies(family, "vm-b");
    });

    it("keeps and opens connections through synproxy", async () => {
      await openThroughProxy(family, "vm-b");
      for (const instance of instances) {
        const report = () => clients.client1.report({ group: `proxy ${family} ${instance}` });
        const messages = async () => (await report()).kinds[0]?.messages ?? 0;
        await expect.poll(messages, soon).toBeGreaterThan((await messages()) + 5 * count);
        expectOpen((await report()).kinds, instance);
      }
    });

    it("keeps a connection of Fast Open; the target takes the data that come with the source's cookie, and issues its own", async () => {
      await expectTalk(old[family].fastOpen);
      await expectTalk(await connect(family, "vm-b"));
      await expectTalk(await connectFast(family, "vm-b"));
    });

    it("keeps and opens connections that both ends open at once", async () => {
      await expectTalk(old[family].simultaneous);
      await meet(family, "vm-b");
    });

    it("delivers urgent data of an old connection as urgent", async () => {
      await expectTalk(old[family].plain, "urgent");
    });

    it.each(hairpins)("keeps and opens connections $what (G6)", async ({ what, from, to, before }) => {
      expectOpen(await clients[from].ping(`old ${family} ${what}`), before);
      await open(from, `new ${family} ${what}`, "echo", firstPublicAddresses[to][family], "vm-b");
    });
  });

  it("ends when all these connections are closed, and has lost none", async () => {
    for (const [client, group] of groups)
      for (const kind of await client.close(group)) expect(kind.failures, group).toEqual({});
    for (const { client, instance, server } of connections) {
      await lab.peers.client1.call("close", client);
      await lab.peers[instance].call("close", server);
    }
    for (const remap of await lab.completed()) expect(remap.flows).toMatchObject({ remaining: 0, cut: 0, lost: 0 });
  });
});
