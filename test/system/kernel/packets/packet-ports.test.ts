/** The source ports of what holder and owner send to the outside during a drain, with real sockets. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { familyOf, type IpAddress } from "../../../../src/core/flow/address.ts";
import type { AgentState } from "../../../../src/core/node/state.ts";
import { setName } from "../../../../src/host/dataplane/nft/names.ts";
import { ListedSets } from "../../../support/agent-rules.ts";
import { drainState, publicOf } from "../../../support/drain-states.ts";
import { sourceLink, states } from "../../../unit/host/dataplane/agent-states.ts";
import { ip } from "../../../unit/host/dataplane/gateway-states.ts";
import { ipv6States } from "../../../unit/host/dataplane/ipv6-states.ts";
import { until } from "../../lab-fixture.ts";
import { PacketNetwork } from "../../packets/network.ts";
import { Actor } from "../actor.ts";
import { Namespace } from "../namespace.ts";
import type { PeerCalls } from "../peer.script.ts";

const soon = { timeout: 30_000, interval: 20 };
const peerPort = 5_432;
type End = "holder" | "owner";
type Sender = "holder" | "owner" | "holder's container" | "owner's container";

/** Puts a second drain first. Its address stands for the group, and its link carries the owner's packets. */
function afterAnother(state: AgentState, own: IpAddress, peer: IpAddress): AgentState {
  const id = 2;
  const addresses = state.addresses.map((address) => ({
    ...address,
    address: ip(familyOf(own) === 4 ? "203.0.113.20" : "2001:db8::20"),
    private: own,
    egress: address.egress.kind === "normal" ? address.egress : { ...address.egress, link: id },
    follows: address.follows.map((follow) => ({ ...follow, link: id, ownerPrivate: peer })),
  }));
  const links = state.links.map((link) => ({ ...link, id, localPrivate: own, peerPrivate: peer }));
  return { ...state, addresses: [...addresses, ...state.addresses], links: [...links, ...state.links] };
}

describe.each([
  ["ipv4", "direct"],
  ["ipv6", "direct"],
  ["ipv4", "vxlan"],
] as const)("over %s and a %s channel", (family, kind) => {
  const alone = family === "ipv4" ? states : ipv6States;
  const others = {
    holder: ip(family === "ipv4" ? "10.77.0.22" : "fd77::22"),
    owner: ip(family === "ipv4" ? "10.77.0.21" : "fd77::21"),
  };
  const targetDraining = afterAnother(alone.targetDraining, others.holder, others.owner);
  const sourceSwitched = afterAnother(alone.sourceSwitched, others.owner, others.holder);
  const [bridge, boxed, length] = family === "ipv4" ? ["172.17.0.1", "172.17.0.2", 24] : ["fd17::1", "fd17::2", 64];
  const resources = new AsyncDisposableStack();
  const senders = new Map<Sender, { readonly actor: Actor<PeerCalls>; readonly address: string }>();
  const boxes = new Map<string, Namespace>();
  let network: PacketNetwork;
  let peer: Actor<PeerCalls>;
  let listener: number;
  let nextPort = 40_000;

  const setsAt = (end: End) => new ListedSets(network.hosts[end].exec("nft", "list sets"));
  const flush = (end: End, name: string) =>
    network.hosts[end].exec("nft", `flush set inet baton ${setsAt(end).placeOf(name).set}`);
  const counted = () =>
    ["followed_packets_5", "returned_packets_5"].flatMap((name) => setsAt("holder").elementsOf(name));

  function senderOf(name: Sender) {
    const sender = senders.get(name);
    if (sender === undefined) throw new RangeError(name);
    return sender;
  }

  async function addContainer(end: End): Promise<void> {
    const [host, box] = [network.hosts[end], resources.use(new Namespace(`${family}-${end}-box`))];
    boxes.set(end, box);
    box.exec("sysctl", "-qw", "net.ipv6.conf.default.accept_dad=0");
    host.exec("sysctl", "-qw", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1");
    host.connect("box0", `${bridge}/${length}`, box, "eth0", `${boxed}/${length}`);
    box.ip(`route add default via ${bridge}`);
    const masquerade = `${network.plan.ip} saddr ${boxed} masquerade`;
    host.exec("nft", `table inet boxes { chain out { type nat hook postrouting priority srcnat; ${masquerade}; }; }`);
    const actor = resources.use(await Actor.start<PeerCalls>(box, "peer.script.ts"));
    senders.set(`${end}'s container`, { actor, address: boxed });
    senders.set(end, { actor: await network.peer(end), address: network.plan[end] });
  }

  /** Returns the port that the peer sees, and a check of both directions. */
  async function connect(name: Sender, port: number) {
    const { actor, address } = senderOf(name);
    const ports = (): readonly string[] => network.hosts.client.exec("ss", "-Htn").match(/\d+(?=\s*$)/gm) ?? [];
    const before = ports();
    const socket = await actor.call("connect", [address, port], [network.plan.client, peerPort]);
    let accepted = -1;
    await until(`the connection of the ${name}`, 20_000, async () => {
      accepted = await peer.call("accept", listener);
      return accepted !== -1;
    });
    async function talk(): Promise<void> {
      await peer.call("send", accepted, "question");
      await expect.poll(() => actor.call("receive", socket), soon).toBe("question");
      await actor.call("send", socket, name);
      await expect.poll(() => peer.call("receive", accepted), soon).toBe(name);
    }
    async function close(): Promise<void> {
      await actor.call("close", socket);
      await peer.call("close", accepted);
    }
    await talk();
    return { port: Number(ports().find((seen) => !before.includes(seen))), talk, close };
  }

  /** Returns the port that the peer sees. */
  async function ask(name: Sender, port: number): Promise<number> {
    const { actor, address } = senderOf(name);
    const socket = await actor.call("associate", [address, port], [network.plan.client, peerPort]);
    await actor.call("send", socket, name);
    await expect.poll(() => actor.call("receive", socket), soon).toBe(`peer ${name}`);
    await actor.call("close", socket);
    return await peer.call("lastPort", peerPort);
  }

  beforeAll(async () => {
    network = resources.use(new PacketNetwork(family));
    await network.start();
    network.hosts.holder.ip(`link set eth0 address ${sourceLink.peerLinkAddress}`);
    for (const end of ["holder", "owner"] as const)
      network.hosts[end].ip(`addr add ${others[end]}/${length} dev eth0 preferred_lft 0`);
    await Promise.all([addContainer("holder"), addContainer("owner")]);
    if (kind === "vxlan") await network.applyWithTunnel(kind, { holder: targetDraining, owner: sourceSwitched });
    else await Promise.all([network.apply(targetDraining), network.apply(sourceSwitched, "owner")]);
    for (const place of ["client", "owner"] as const) network.hosts[place].exec("nft", "delete table inet capture");
    await network.resendFirstPackets();
    peer = await network.peer("client");
    listener = await peer.call("listen", peerPort);
    await peer.call("serve", peerPort, "peer");
  });
  afterAll(() => resources.disposeAsync());

  it("the first packet of the owner's container arrives, from any port (D21)", async () => {
    const forget = () => flush("owner", "translated_5");
    for (const port of [3_478, ++nextPort]) {
      forget();
      expect(await ask("owner's container", port)).toBe(port);
    }
    forget();
    await connect("owner's container", ++nextPort);
    expect(boxes.get("owner")?.exec("nstat", "-asz", "TcpExtTCPSynRetrans")).toMatch(/Retrans\s+0\s/);
  });

  it.each(["holder", "owner", "owner's container"] as const)("the %s keeps every port (D28)", async (name) => {
    for (const port of [2_000, 20_000, 50_000, 62_000].map((first) => first + name.length)) {
      expect((await connect(name, port)).port).toBe(port);
      expect(await ask(name, port)).toBe(port);
    }
  });

  it.each([
    ["holder", "owner"],
    ["owner", "holder"],
    ["holder's container", "owner's container"],
    ["owner", "holder's container"],
  ] as const)(
    "after a connection of the %s, one of the %s with the same ends gets another port (D28)",
    async (a, b) => {
      const port = ++nextPort;
      const first = await connect(a, port);
      const second = await connect(b, port);
      expect(first.port).toBe(port);
      expect(second.port).toBeLessThan(32_768);
      await first.talk();
    },
  );

  it("a question gets its answer although the other instance has just asked from the same port (D21)", async () => {
    const port = ++nextPort;
    for (const name of ["holder", "owner", "holder"] as const) expect(await ask(name, port)).toBe(port);
  });

  it("the owner's connection is not counted, also after the holder has lost its sets (D21)", async () => {
    const before = counted();
    const connection = await connect("owner", ++nextPort);
    flush("holder", "opened_5");
    await connection.talk();
    await connection.talk();
    expect(before).toHaveLength(kind === "direct" ? 4 : 2);
    expect(counted()).toEqual(before);
  });

  it.each([
    ["owner", "opened_5"],
    ["holder", setName.ofAddress("own_open", ip(family === "ipv4" ? "10.77.0.12" : "fd77::12"))],
  ] as const)(
    "a connection of the %s reserves its port for hours, and for seconds once it has ended",
    async (name, set) => {
      const port = ++nextPort;
      const expiry = () =>
        new RegExp(`\\. ${port} timeout \\w+ expires (\\w+)`).exec(setsAt("holder").elementsOf(set).join())?.[1];
      const connection = await connect(name, port);
      expect(expiry()).toMatch(/^\dh/);
      await connection.close();
      await expect.poll(expiry, soon).toMatch(/^\d+s/);
    },
  );
});

describe("on a LAN, where two addresses drain from one host", () => {
  const ends = { holder: "draining", owner: "switched" } as const;

  function stateAt(end: End): AgentState {
    const state = drainState("on a LAN", [ends[end], ends[end]]);
    if (end === "holder") return state;
    const { localPrivate: hostAddress, peerPrivate, peerLinkAddress } = sourceLink;
    return {
      ...state,
      addresses: state.addresses.map((address) => ({ ...address, onHost: { hostAddress } })),
      links: state.links.map((link) => ({ ...link, hostAddress, peerPrivate, peerLinkAddress })),
    };
  }

  it("the owner's connection from each gets another port if the holder has its ends (D28)", async () => {
    await using network = new PacketNetwork("ipv4");
    await network.start();
    const { hosts, plan } = network;
    hosts.holder.ip(`link set eth0 address ${sourceLink.peerLinkAddress}`);
    hosts.gateway.ip(`route add 203.0.113.0/24 via ${plan.holder}`);
    hosts.owner.exec("nft", "delete table inet capture");
    const server = await network.peer("gateway");
    const listener = await server.call("listen", peerPort);
    for (const end of ["holder", "owner"] as const) await network.apply(stateAt(end), end);
    for (const end of ["holder", "owner"] as const) {
      const sender = await network.peer(end);
      for (const id of [1, 2]) {
        await sender.call("connect", [publicOf(id), 40_000], [plan.gateway, peerPort]);
        await until(
          `connection ${id} of the ${end}`,
          10_000,
          async () => (await server.call("accept", listener)) !== -1,
        );
      }
    }
    const sources = hosts.gateway.exec("ss", "-Htn").match(/203\.0\.113\.\d+/g);
    expect(sources?.sort()).toEqual([1, 1, 2, 2].map(publicOf));
  });
});
