/**
 * Three addresses drain from one owner, so they share the holder's rules. The kernels of client and owner judge the ICMP errors: they
 * learn a path's MTU only from an error with right checksums that quotes one of their sockets. Only the holder has baton's rules.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { constants, tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import type { AgentState, Link } from "../../../../src/core/node/state.ts";
import { ListedSets } from "../../../support/agent-rules.ts";
import { agentState, follow, ip, plain, targetLink } from "../../../unit/host/dataplane/agent-states.ts";
import { prefix } from "../../../unit/host/dataplane/gateway-states.ts";
import { Actor } from "../actor.ts";
import type { AgentKernelCalls } from "../agent-kernel.script.ts";
import { Namespace } from "../namespace.ts";
import type { PeerCalls } from "../peer.script.ts";

const plans = {
  ipv4: { inside: "10.77.0.", outside: "198.51.100.", length: 24 },
  ipv6: { inside: "fd77::", outside: "2001:db8:c::", length: 64 },
} as const;
const cases = (["ipv4", "ipv6"] as const).flatMap((family) =>
  (["on a LAN", "behind gateways"] as const).map((form) => ({ family, form })),
);
const ids = [1, 2, 3] as const;
const soon = { timeout: 10_000, interval: 20 };
const port = 5_060;
const smallMtu = 1_300;
const large = "x".repeat(1_400);

describe.each(cases)("three $family addresses $form", ({ family, form }) => {
  const { inside, outside, length } = plans[family];
  const isOnLan = form === "on a LAN";
  const at = { router: `${inside}1`, owner: `${inside}11`, holder: `${inside}12`, client: `${outside}2` };
  const ownOf = (id: number): string => `${inside}${20 + id}`;
  const servedOf = (id: number): string => (isOnLan ? ownOf(id) : `${inside}${30 + id}`);
  const resources = new AsyncDisposableStack();
  let hosts: Record<keyof typeof at, Namespace>;
  let agent: Actor<AgentKernelCalls>;
  let peers: Record<"client" | "owner", Actor<PeerCalls>>;
  let generation = 0;
  let clientPort = 20_000;

  function stateOf(followed: readonly number[], change: Partial<Link> = {}): AgentState {
    const hostAddress = ip(at.holder);
    const addresses = ids.map((id) => ({
      ...plain,
      address: ip(isOnLan ? ownOf(id) : `${outside}${100 + id}`),
      private: ip(ownOf(id)),
      ...(isOnLan && { onHost: { hostAddress, announce: "lan" as const } }),
      follows: followed.includes(id) ? [{ ...follow, link: id, ownerPrivate: ip(servedOf(id)), settled: true }] : [],
    }));
    const links = ids.map((id) => ({
      ...targetLink,
      id,
      localPrivate: ip(ownOf(id)),
      ...(isOnLan ? { hostAddress, peerPrivate: ip(at.owner) } : { peerPrivate: ip(servedOf(id)) }),
      ...change,
    }));
    return { ...agentState(addresses, links), fabric: [prefix(`${at.router}/${length}`)] };
  }

  const apply = (state: AgentState) => agent.call("apply", state, ++generation);
  const sets = () => new ListedSets(hosts.holder.exec("nft", "list sets"));
  const mtuAt = (host: Namespace, to: string) => /mtu (\d+)/.exec(host.ip(`route get ${to}`))?.[1];

  /** Opens both ends of a UDP flow that the holder knows. */
  async function open(id: number): Promise<Record<keyof typeof peers, number>> {
    const ends = { client: [at.client, ++clientPort], owner: [servedOf(id), port + clientPort] } as const;
    const { set, own } = sets().placeOf(`udp_${id}`);
    const element = `baton ${set} { ${own} . ${at.client} . ${clientPort} . ${ends.owner[1]} }`;
    await agent.call("run", `add element inet ${element}\nadd element netdev ${element}\n`);
    return {
      client: await peers.client.call("associate", ends.client, [ownOf(id), ends.owner[1]]),
      owner: await peers.owner.call("associate", ends.owner, ends.client),
    };
  }

  async function exchange(sockets: Awaited<ReturnType<typeof open>>): Promise<void> {
    for (const [from, to] of [
      ["client", "owner"],
      ["owner", "client"],
    ] as const) {
      await peers[from].call("send", sockets[from], `from ${from}`);
      await expect.poll(() => peers[to].call("receive", sockets[to]), soon).toBe(`from ${from}`);
    }
  }

  function cable(): void {
    const { client, router, holder, owner } = hosts;
    for (const host of Object.values(hosts)) host.exec("sysctl", "-qw", "net.ipv6.conf.default.accept_dad=0");
    router.exec("sysctl", "-qw", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1");
    owner.exec("sysctl", "-qw", "net.ipv4.conf.all.arp_ignore=1", "net.ipv4.conf.all.arp_announce=2");
    client.connect("eth0", `${at.client}/${length}`, router, "eth0", `${outside}1/${length}`);
    client.ip(`route add default via ${outside}1`);
    router.ip("link add eth1 up type bridge mcast_snooping 0");
    router.ip(`addr add ${at.router}/${length} dev eth1`);
    for (const place of ["holder", "owner"] as const) {
      const address = place === "owner" ? ` address ${targetLink.peerLinkAddress}` : "";
      router.ip(`link add ${place} up master eth1 type veth peer name eth0${address} netns ${hosts[place].name}`);
      hosts[place].ip("link set eth0 up");
      hosts[place].ip(`addr add ${at[place]}/${length} dev eth0`);
    }
    holder.ip(`route add default via ${at.router}`);
    owner.ip(`route add default via ${at.holder}`);
    for (const id of ids) {
      owner.ip(`addr add ${servedOf(id)} dev ${isOnLan ? "lo" : "eth0"}`);
      if (!isOnLan) holder.ip(`addr add ${ownOf(id)} dev eth0`);
    }
  }

  beforeAll(async () => {
    const host = (place: string) => resources.use(new Namespace(`several-${place}`));
    hosts = { client: host("client"), router: host("router"), holder: host("holder"), owner: host("owner") };
    cable();
    const directory = mkdtempSync(join(tmpdir(), "baton-t-several-"));
    resources.defer(() => rmSync(directory, { recursive: true }));
    const peer = async (place: Namespace) => resources.use(await Actor.start<PeerCalls>(place, "peer.script.ts"));
    peers = { client: await peer(hosts.client), owner: await peer(hosts.owner) };
    agent = resources.use(await Actor.start<AgentKernelCalls>(hosts.holder, "agent-kernel.script.ts"));
    await agent.call("open", join(directory, "sysctls.json"));
  });
  afterAll(() => resources.disposeAsync());

  it("take the fast path, and each counts its own packets", async () => {
    await apply(stateOf(ids));
    for (const id of ids) {
      const sockets = await open(id);
      for (let done = 0; done < id; done++) await exchange(sockets);
    }
    // Each table has a counter, and that of the main table stays at 0.
    const counted = (kind: string, id: number) =>
      sets()
        .elementsOf(`${kind}_packets_${id}`)
        .map((element) => Number(/packets (\d+)/.exec(element)?.[1]))
        .toSorted();
    for (const kind of ["followed", "returned"])
      expect(ids.map((id) => counted(kind, id))).toEqual(ids.map((id) => [0, id]));
  });

  it("leave the flows of an address to the holder when it is no longer followed", async () => {
    await apply(stateOf(ids));
    const [former, other] = [await open(2), await open(3)];
    await exchange(former);
    await apply(stateOf([1, 3]));
    await peers.client.call("send", former.client, "late");
    await exchange(other);
    expect(await peers.owner.call("receive", former.owner)).toBe("");
  });

  it("get the holder's own errors, each with its address (D17)", async () => {
    await apply(stateOf(ids, { pathMtu: smallMtu }));
    for (const id of ids.toReversed()) {
      expect(mtuAt(hosts.client, ownOf(id))).toBeUndefined();
      await peers.client.call("send", (await open(id)).client, large);
      await expect.poll(() => mtuAt(hosts.client, ownOf(id)), soon).toBe(`${smallMtu}`);
    }
  });

  it("get the refusals of the owner, and those of the holder's firewall (D17)", async () => {
    const expectRefusal = async (socket: number): Promise<void> => {
      const outcome = () => peers.client.call("send", socket, "hello").then(() => "sent", String);
      await expect.poll(outcome, soon).toContain(`errno ${constants.errno.ECONNREFUSED}`);
    };
    // A channel with a smaller MTU has no fast path.
    await apply(stateOf(ids, { pathMtu: smallMtu }));
    for (const id of ids) {
      const { client, owner } = await open(id);
      await peers.owner.call("close", owner);
      await expectRefusal(client);
    }
    const firewall =
      "inet firewall { chain forward { type filter hook forward priority 0; meta l4proto udp reject; }; }";
    hosts.holder.exec("nft", `table ${firewall}`);
    onTestFinished(() => void hosts.holder.exec("nft", "delete table inet firewall"));
    for (const id of ids) await expectRefusal((await open(id)).client);
  });

  it("bring a router's errors to the owner (D17)", async () => {
    await apply(stateOf(ids));
    for (const id of ids) {
      const mtu = smallMtu - id;
      hosts.router.ip(`link set eth0 mtu ${mtu}`);
      const { owner } = await open(id);
      await peers.owner.call("send", owner, "x".repeat(mtu + 1 - (family === "ipv4" ? 28 : 48)));
      await expect.poll(() => mtuAt(hosts.owner, at.client), soon).toBe(`${mtu}`);
    }
  });
});
