/** What baton's rules do to the sockets and the other traffic of a host, in real kernels. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { AgentState, Link } from "../../../../src/core/node/state.ts";
import { closedTable, gatewayTable, renderTable } from "../../../../src/host/dataplane/gateway/gateway-ruleset.ts";
import { states } from "../../../unit/host/dataplane/agent-states.ts";
import { before, devices, ip } from "../../../unit/host/dataplane/gateway-states.ts";
import { ipv6States } from "../../../unit/host/dataplane/ipv6-states.ts";
import { open, PacketNetwork, type Place } from "../../packets/network.ts";
import type { Actor } from "../actor.ts";
import type { PeerCalls } from "../peer.script.ts";

const soon = { timeout: 30_000, interval: 20 };

describe("a host that routes IPv6 by itself, and IPv4 only for baton", () => {
  let network: PacketNetwork;
  const ping = (to: string) => network.hosts.client.exec("ping", "-c1", "-W5", to);

  beforeAll(async () => {
    network = new PacketNetwork("ipv4");
    await network.start();
    const { client, gateway, holder, owner } = network.hosts;
    client.ip("addr add fd01::2/64 dev eth0");
    gateway.ip("addr add fd01::1/64 dev eth0");
    gateway.ip("addr add fd02::1/64 dev eth1");
    holder.ip("addr add fd02::2/64 dev eth0");
    holder.connect("eth1", "fd03::1/64", owner, "eth1", "fd03::2/64");
    holder.exec("sysctl", "-qw", "net.ipv4.ip_forward=0", "net.ipv6.conf.all.forwarding=1");
    client.ip("route add default via fd01::1");
    gateway.ip("route add fd03::/64 via fd02::2");
    holder.ip("route add default via fd02::1");
    owner.ip("route add default via fd03::1");
  });
  afterAll(() => network?.[Symbol.asyncDispose]());

  it("goes on as a target", async () => {
    await network.apply(states.targetDraining);
    expect(network.hosts.holder.exec("nft", "list chain inet baton forward")).toContain("drop");
    expect(ping("fd03::2")).toContain("1 received");
  });

  it("goes on as a gateway without a state", () => {
    network.hosts.gateway.exec("nft", renderTable(closedTable(devices, before.publicPrefixes)));
    expect(ping("fd02::2")).toContain("1 received");
  });

  it("goes on as a gateway", () => {
    const guarded = { ...devices, guardedDevices: ["eth0", "eth1"] };
    network.hosts.gateway.exec("nft", renderTable(gatewayTable(guarded, before, new Set())));
    expect(ping("fd02::2")).toContain("1 received");
  });
});

describe.each(["ipv4", "ipv6"] as const)("over %s", (family) => {
  const { targetDraining } = family === "ipv4" ? states : ipv6States;
  const second = family === "ipv4" ? "10.77.0.112" : "fd77::112";
  const port = 5_061;
  let network: PacketNetwork;
  let client: Actor<PeerCalls>;
  let holder: Actor<PeerCalls>;
  let clientPort = 20_000;

  const nft = (command: string) => network.hosts.holder.exec("nft", command);
  const expectAt = (peer: Actor<PeerCalls>, socket: number, text: string) =>
    expect.poll(() => peer.call("receive", socket), soon).toBe(text);
  const withLinks = (change: Partial<Link>): AgentState => ({
    ...targetDraining,
    links: targetDraining.links.map((link) => ({ ...link, ...change })),
  });
  const associate = () => client.call("associate", [network.plan.client, ++clientPort], [network.plan.public, port]);

  async function ask(socket: number): Promise<void> {
    await client.call("send", socket, "hello");
    await expectAt(client, socket, "holder hello");
  }

  async function tell(socket: number): Promise<void> {
    await holder.call("tell", port, [network.plan.client, clientPort], "news");
    await expectAt(client, socket, "news");
  }

  beforeAll(async () => {
    network = new PacketNetwork(family);
    await network.start();
    for (const place of ["client", "owner"] as const) network.hosts[place].exec("nft", "delete table inet capture");
    [client, holder] = await Promise.all([network.peer("client"), network.peer("holder")]);
    await holder.call("serve", port, "holder");
  });
  afterAll(() => network?.[Symbol.asyncDispose]());

  describe("a datagram of the owner", () => {
    async function sendFromOwner(socket: number): Promise<void> {
      const { plan } = network;
      const ends = { source: plan.owner, sourcePort: port, destination: plan.client, destinationPort: clientPort };
      const packet = { ...ends, via: plan.holder, payload: "stray" };
      await network.hosts.owner.script("craft.script.ts", JSON.stringify([packet]));
      await expectAt(client, socket, "stray");
    }

    it("does not take a flow that the holder has answered (U1)", async () => {
      await network.apply(targetDraining);
      const socket = await associate();
      await ask(socket);
      await sendFromOwner(socket);
      await ask(socket);
    });

    it("does not take a port that moves from the holder's server (U6)", async () => {
      await network.apply(withLinks({ udp: { flows: "move", exceptPorts: [], idleMs: 120_000 } }));
      const socket = await associate();
      await sendFromOwner(socket);
      await tell(socket);
    });
  });

  describe("the server of an ssh channel", () => {
    const sshPort = 46_005;
    const accepts = (place: Place, to: string, atPort = sshPort) =>
      network.hosts[place].exec("bash", "-c", `timeout 1 bash -c ': </dev/tcp/${to}/${atPort}'; echo -n $?`) === "0";

    it("accepts connections only from the other end", async () => {
      const { plan } = network;
      const link = { kind: "ssh", ownerEnd: true, peerKey: Buffer.alloc(32).toString("base64") } as const;
      await holder.call("listen", sshPort);
      await network.apply({ ...withLinks(link), addresses: [] });
      expect({
        peer: accepts("owner", plan.holder),
        fabric: accepts("gateway", plan.holder),
        outside: accepts("client", plan.public),
        otherPort: accepts("client", plan.public, open.tcp),
      }).toEqual({ peer: true, fabric: false, outside: false, otherPort: true });
      await network.apply({ ...withLinks({ ...link, peerEndpoint: ip(plan.client) }), addresses: [] });
      expect(accepts("client", plan.public)).toBe(true);
    });
  });

  describe("a server on all addresses, if the default route prefers the second one (U5)", () => {
    const set = `inet baton contacted${family === "ipv6" ? "_ipv6" : ""}`;
    const remember = (flow: string, times: string) =>
      nft(
        `add element ${set} { ${flow} . ${network.plan.holder} ${times} }; add element ${set}_by { ${flow} ${times} }`,
      );
    const key = () => `${network.plan.client} . ${clientPort} . ${port}`;
    /** As if the client had asked 100 s ago. */
    const age = () => {
      nft(`flush set ${set}; flush set ${set}_by`);
      remember(key(), "timeout 120s expires 20s");
    };
    const expectRenewed = () => {
      for (const name of [set, `${set}_by`]) expect(nft(`list set ${name}`)).toMatch(/expires (1m|2m)/);
    };

    beforeAll(async () => {
      const { plan, hosts } = network;
      hosts.holder.ip(`addr add ${second}/${plan.length} dev eth0 ${family === "ipv6" ? "nodad" : "scope global"}`);
      hosts.holder.ip(`route replace default via ${plan.gateway} src ${second}`);
      const addresses = targetDraining.addresses.map((address) => ({ ...address, follows: [] }));
      await network.apply({ ...targetDraining, addresses, links: [] });
    });

    it("answers from the address that was asked", async () => ask(await associate()));

    it("keeps that address while only the server sends", async () => {
      const socket = await associate();
      await ask(socket);
      age();
      await tell(socket);
      expectRenewed();
    });

    it("keeps it while only the client sends, after the server has spoken first", async () => {
      const socket = await associate();
      age();
      await tell(socket);
      await holder.call("mute", port);
      age();
      const received = () => holder.call("received", port, network.plan.client);
      const earlier = await received();
      await client.call("send", socket, "hello");
      await expect.poll(received, soon).toBe(earlier + 1);
      expectRenewed();
    });

    it("differs from a socket that is bound to the second address, which keeps it", async () => {
      const other = network.plan.client;
      const bound = await holder.call("associate", [second, port + 1], [other, ++clientPort]);
      remember(`${other} . ${clientPort} . ${port + 1}`, "timeout 120s");
      const match = `${network.plan.ip} saddr ${second} udp sport ${port + 1}`;
      nft(`table inet sent { chain c { type filter hook postrouting priority 0; ${match} counter; }; }`);
      await holder.call("send", bound, "hello");
      expect(nft("list table inet sent")).toContain("packets 1 ");
    });
  });
});
