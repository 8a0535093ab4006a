/** The rows for Kubernetes Services: two nodes and a Service of both families. The address moves from the first to the second. */
import { isIP } from "node:net";
import { expect } from "vitest";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { linkAddressOf, tunnelDevice } from "../../../src/host/dataplane/balanced/layout.ts";
import { paths, serviceObject, servicePort } from "../../support/kubernetes-objects.ts";
import { all, balanced, servers as podAddresses, Site, type SiteNode, sh } from "../balanced/site.ts";
import type { Namespace } from "../kernel/namespace.ts";
import { type Attempt, checkout, type Network, type Row, type Sender, type State } from "./compare.ts";
import { type Firewall, flushBaton, loadFirewall } from "./firewalls.ts";
import { bindUdp, Servers } from "./servers.ts";
import { vxlanFrame } from "./vxlan-frame.ts";

const ports = { open: 7100, closed: 7101 } as const;
const tunnelPort = 7431;
const adminPort = 7432;
/** Like `clusterIp`, it belongs to a Service whose endpoint is the second node's tunnel. */
const nodePort = 30_431;
const addresses = {
  banned: ["10.0.2.66", "fd00:2::66"],
  forged: ["10.0.2.77", "fd00:2::77"],
  secondOfNode: ["10.0.1.112", "fd00:1::112"],
  nodeForPods: ["10.244.2.1", "fd44:2::1"],
  clusterIp: ["10.96.0.9", "fd96::9"],
} as const;
/** Positions in the pairs of addresses. */
const families = [0, 1] as const;
type Family = (typeof families)[number];
type Hosts = Readonly<Record<"first" | "second" | "neighbour", SiteNode>>;

class Nodes implements Network {
  readonly #site: Site;
  readonly #hosts: Hosts;
  readonly #nodes: readonly SiteNode[];
  readonly #servers: Servers;
  readonly #tunnelFamily: Family;
  /** Identifies an attempt in the tunnel. */
  #sourcePort = 20_000;

  constructor(site: Site, hosts: Hosts, tunnelFamily: Family) {
    [this.#site, this.#hosts, this.#tunnelFamily] = [site, hosts, tunnelFamily];
    this.#nodes = [hosts.first, hosts.second];
    this.#servers = site.resources.use(new Servers());
  }

  async build(): Promise<void> {
    const [site, { first, second, neighbour }] = [this.#site, this.#hosts];
    for (const port of Object.values(ports)) this.#servers.listen(site.pods.name, "pod", port);
    const declared = [servicePort, ...Object.values(ports)].flatMap((port) =>
      ["TCP", "UDP"].map((protocol) => ({ protocol, port })),
    );
    await site.api.call("put", `${paths.services}/echo`, serviceObject(balanced, {}, { ports: declared }));
    sh(neighbour.host, "nft flush ruleset");
    for (const family of families) this.#buildFamily(family);
    sh(
      second.host,
      `nft 'table inet witness { set ports { type inet_service; flags dynamic; }
        chain arrivals { type filter hook prerouting priority raw
          iifname ${tunnelDevice} ip saddr ${addresses.forged[0]} add @ports { udp sport }
          iifname ${tunnelDevice} ip6 saddr ${addresses.forged[1]} add @ports { udp sport }; }; }'`,
    );
    // Both nodes will claim the addresses, as with ECMP.
    for (const [node, other] of [
      [second, first],
      [first, second],
    ] as const) {
      this.#move(node, other);
      expect(await site.client.call("open", node.name, balanced, 1)).toEqual(all(1));
    }
  }

  setFirewall(firewall: Firewall): void {
    const command = loadFirewall(firewall, {
      untrustedDevices: ["eth0", "cni0"],
      banned: addresses.banned,
      openPorts: [servicePort, ports.open, tunnelPort, adminPort, nodePort],
      closedPorts: [ports.closed],
    });
    for (const { host } of this.#nodes) sh(host, command);
  }

  attempts(): Attempt[] {
    const [{ outside, pods }, { second, neighbour }, at] = [this.#site, this.#hosts, this.#tunnelFamily];
    const node = second.addresses[at];
    return families.flatMap((family) => [
      ...this.#ordinary("client", outside, family),
      ...this.#ordinary("banned client", outside, family, addresses.banned[family]),
      ...this.#ordinary("neighbour", neighbour.host, family),
      ...this.#tunnelled("third host", neighbour.host, family, [node, tunnelPort]),
      ...[node, addresses.secondOfNode[at], addresses.nodeForPods[at], addresses.clusterIp[at]].flatMap((to) =>
        this.#tunnelled("container", pods, family, [to, tunnelPort]),
      ),
      ...this.#tunnelled("container", pods, family, [node, nodePort]),
    ]);
  }

  async enter(state: State): Promise<void> {
    const [site, { first, second }] = [this.#site, this.#hosts];
    if (state === "at rest") {
      await site.startAgents(this.#nodes);
      for (const node of this.#nodes) await site.knows(node, 1);
    }
    if (state === "draining") {
      expect(await site.client.call("open", "kept", balanced, 1)).toEqual(all(1));
      this.#move(second, first);
    }
    if (state === "agent stopped") for (const { agent } of this.#nodes) await agent.end("SIGKILL");
    // The attempts must not have cost a connection.
    if (state !== "at rest") expect.soft(await site.client.call("echo", "kept")).toEqual(all(1));
    if (state === "rules flushed") for (const { host } of this.#nodes) sh(host, flushBaton);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#site[Symbol.asyncDispose]();
  }

  #buildFamily(at: Family): void {
    const [site, { second }] = [this.#site, this.#hosts];
    const [ip, node] = [["ip", "ip6"][at], second.addresses[at]];
    const toTunnel = `dnat to ${[node, `[${node}]`][at]}:${tunnelPort}`;
    site.outside.ip(`address add ${addresses.banned[at]} dev eth0 preferred_lft 0`);
    second.host.ip(`address add ${addresses.secondOfNode[at]} dev eth0 preferred_lft 0`);
    site.pods.ip(`route add default via ${["10.244.1.1", "fd44:1::1"][at]}`);
    for (const { host } of this.#nodes)
      host.exec(
        "nft",
        `table ${ip} kube-proxy {
          chain services {
            ${ip} daddr ${balanced[at]} meta l4proto { tcp, udp } dnat to ${podAddresses[at]}
            ${ip} daddr ${addresses.clusterIp[at]} udp dport ${tunnelPort} ${toTunnel}
            fib daddr type local udp dport ${nodePort} ${toTunnel}; }
          chain after { iifname cni0 masquerade; }; }`,
      );
  }

  /** The neighbour sends to the node that does not announce. */
  #move(announcer: SiteNode, other: SiteNode): void {
    this.#site.announce(announcer);
    for (const at of families)
      this.#hosts.neighbour.host.ip(`route replace ${balanced[at]} via ${other.addresses[at]}`);
  }

  #ordinary(sender: Sender, { name: namespace }: Namespace, family: Family, source?: string): Attempt[] {
    const address = balanced[family];
    return (["tcp", "udp"] as const).flatMap((protocol) =>
      Object.values(ports).map((port) => ({
        sender,
        goal: `${address} ${protocol}/${port}`,
        isWanted: sender !== "banned client" && port === ports.open,
        succeeds: () => this.#servers.isReached(protocol, { namespace, address, port, source }),
      })),
    );
  }

  /** Sends the second node a plain frame for a pod, and a datagram that the first node seems to return. */
  #tunnelled(sender: Sender, from: Namespace, family: Family, [to, port]: readonly [string, number]): Attempt[] {
    const { first, second } = this.#hosts;
    const endOf = (node: SiteNode): IpAddress => node.addresses[this.#tunnelFamily] as IpAddress;
    const common = {
      vni: 1,
      linkSource: linkAddressOf(endOf(first)),
      source: addresses.forged[family],
      port: ports.open,
    };
    const frames = [
      { destination: podAddresses[family], linkDestination: linkAddressOf(endOf(second)) },
      { destination: balanced[family], linkDestination: linkAddressOf(endOf(second), "refuse") },
    ];
    return frames.flatMap((frame) => {
      const inner = { ...common, ...frame, sourcePort: this.#sourcePort++ };
      const send = async (): Promise<boolean> => {
        await using socket = bindUdp(from.name, isIP(to));
        return await this.#servers.receives((text) => socket.send(vxlanFrame(inner, text), port, to, () => undefined));
      };
      const isWitnessed = (): boolean =>
        second.host.exec("nft", "list set inet witness ports").includes(String(inner.sourcePort));
      const attempt = { sender, path: `through ${to} port ${port}` };
      return [
        { ...attempt, goal: `${frame.destination} from a forged source`, succeeds: send },
        // This also covers other protocols and messages.
        ...(frame === frames[0]
          ? [{ ...attempt, goal: "the tunnel's device", succeeds: () => send().then(isWitnessed) }]
          : []),
      ];
    });
  }
}

function row(tunnelFamily: Family, ...inCi: readonly Firewall[]): Row {
  const isIpv6 = tunnelFamily === 1;
  return {
    name: `Services, with a tunnel over IPv${isIpv6 ? 6 : 4} (Q7, Q8)`,
    inCi,
    async build() {
      await using resources = new AsyncDisposableStack();
      const site = resources.use(new Site());
      await site.start();
      const add = (): Promise<SiteNode> => site.addNode(1, isIpv6, checkout);
      const nodes = new Nodes(site, { first: await add(), second: await add(), neighbour: await add() }, tunnelFamily);
      await nodes.build();
      resources.move();
      return nodes;
    },
  };
}

export const serviceRows: readonly Row[] = [row(0, { by: "device", policy: "drop" }), row(1)];
