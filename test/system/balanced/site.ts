/**
 * Nodes with real agents and without Kubernetes. A route of the router stands for the announcer, and a NAT table for kube-proxy.
 * One namespace behind all nodes has the servers.
 */

import { chartLease, paths, serviceObject, servicePort } from "../../support/kubernetes-objects.ts";
import { ServiceProcess } from "../../support/service-process.ts";
import { type Host, type Switch, Topology } from "../../support/topology.ts";
import { untilWithin } from "../../support/until.ts";
import { Actor } from "../kernel/actor.ts";
import type { Namespace } from "../kernel/namespace.ts";
import type { ApiCalls } from "./api.script.ts";
import type { TrafficCalls } from "./traffic.script.ts";

export const balanced = ["10.0.9.100", "fd00:9::100"] as const;
export const servers = ["10.244.0.1", "fd44::1"] as const;

export interface SiteNode {
  readonly name: string;
  readonly host: Host;
  readonly addresses: readonly [string, string];
  readonly agent: ServiceProcess;
}

export const sh = (host: Namespace, script: string): string => host.exec("sh", "-ec", script);
export const until = untilWithin(40_000);

const configure = (device: string, ipv4: string, ipv6: string): string =>
  `ip address add ${ipv4}/24 dev ${device}; ip address add ${ipv6}/64 dev ${device} nodad; ip link set ${device} up
  ethtool -K ${device} tx off rx off >/dev/null 2>&1 || true`;
const defaults = (segment: number): string =>
  `ip route add default via 10.0.${segment}.1; ip -6 route add default via fd00:${segment}::1`;

export const proxyRules: string = ["ip", "ip6"]
  .map(
    (ip, at) => `table ${ip} kube-proxy {
      chain services { ${ip} daddr ${balanced[at]} meta l4proto { tcp, udp } th dport ${servicePort} dnat to ${servers[at]}; }
      chain before { type nat hook prerouting priority -100; jump services; }
      chain own { type nat hook output priority -100; jump services; }
      chain after { type nat hook postrouting priority 100; ct status dnat masquerade; }
      chain through { type filter hook forward priority 0; ct state invalid drop; }
    }`,
  )
  .join("\n");

/** A proxy of Services writes its own rules again. */
export const flushRuleset = `(echo "flush ruleset"; for ip in ip ip6; do nft list table $ip kube-proxy 2>/dev/null || true; done) | nft -f -`;

export class Site implements AsyncDisposable {
  readonly resources: AsyncDisposableStack = new AsyncDisposableStack();
  readonly #topology = this.resources.use(new Topology("bal"));
  readonly router: Host = this.#host("router");
  readonly outside: Host = this.#host("client");
  readonly pods: Host = this.#host("pods");
  readonly #lans: Readonly<Record<1 | 3, Switch>> = { 1: this.router.lan("lan1"), 3: this.router.lan("lan3") };
  readonly nodes: SiteNode[] = [];
  api!: Actor<ApiCalls>;
  client!: Actor<TrafficCalls>;
  pod!: Actor<TrafficCalls>;

  async start(): Promise<void> {
    for (const segment of [1, 3])
      sh(
        this.router,
        `ip link set lan${segment} address 02:00:00:00:00:0${segment}
        ${configure(`lan${segment}`, `10.0.${segment}.1`, `fd00:${segment}::1`)}`,
      );
    sh(
      this.router,
      `ip link add out type veth peer name eth0 netns ${this.outside.name}; ${configure("out", "10.0.2.1", "fd00:2::1")}
      sysctl -qew net.ipv4.fib_multipath_hash_policy=1 net.ipv6.fib_multipath_hash_policy=1`,
    );
    sh(this.outside, `${configure("eth0", "10.0.2.50", "fd00:2::50")}; ${defaults(2)}`);
    for (const address of servers) this.pods.ip(`address add ${address} dev lo`);
    this.api = this.resources.use(await Actor.start<ApiCalls>(this.router, "../balanced/api.script.ts"));
    this.resources.defer(() => this.api.call("close"));
    [this.client, this.pod] = await Promise.all([this.actorIn(this.outside), this.actorIn(this.pods)]);
    await this.pod.call("serve", servers);
    await this.api.call("put", `${paths.leases}/baton`, chartLease);
    await this.api.call("put", `${paths.services}/echo`, serviceObject(balanced));
  }

  /** Its agent does not run yet. */
  async addNode(segment: 1 | 3 = 1, isIpv6Only = false, checkout?: string): Promise<SiteNode> {
    const number = this.nodes.length + 1;
    const [name, addresses] = [
      `n${number}`,
      [`10.0.${segment}.${10 + number}`, `fd00:${segment}::${10 + number}`] as const,
    ];
    const host = this.#host(name);
    host.join(this.#lans[segment], name);
    sh(
      this.pods,
      `ip link add ${name} type veth peer name cni0 netns ${host.name}; ${configure(name, `10.244.${number}.2`, `fd44:${number}::2`)}`,
    );
    sh(
      host,
      `${configure("eth0", ...addresses)}; ${configure("cni0", `10.244.${number}.1`, `fd44:${number}::1`)}; ${defaults(segment)}
      ip route add ${servers[0]} via 10.244.${number}.2; ip route add ${servers[1]} via fd44:${number}::2
      sysctl -qw net.ipv4.conf.all.rp_filter=1; nft '${proxyRules}'`,
    );
    const agent = await this.process(
      { name, host, addresses },
      { addresses: addresses.slice(Number(isIpv6Only)) },
      checkout,
    );
    const node = { name, host, addresses, agent };
    this.nodes.push(node);
    return node;
  }

  /** It has only the capability that the chart gives. */
  async process(
    { name, host, addresses }: Omit<SiteNode, "agent">,
    settings: object,
    checkout?: string,
  ): Promise<ServiceProcess> {
    const kubernetes = { node: name, addresses, namespace: "baton", ...(await this.api.call("access")), ...settings };
    const inside = [...host.inside, "setpriv", "--bounding-set", "-all,+net_admin,+dac_read_search"];
    return this.resources.use(
      await ServiceProcess.create("agent", { kubernetes, admin: { listen: "0.0.0.0:7432" } }, inside, checkout),
    );
  }

  async actorIn(host: Namespace): Promise<Actor<TrafficCalls>> {
    return this.resources.use(await Actor.start<TrafficCalls>(host, "../balanced/traffic.script.ts"));
  }

  async startAgents(nodes: readonly SiteNode[] = this.nodes): Promise<void> {
    for (const { agent } of nodes) agent.start();
    for (const node of nodes)
      await until(`the agent of ${node.name}`, async () => (await this.admin(node, "readyz")) === "ready\n").catch(
        () => {
          throw new Error(`the agent of ${node.name} is not ready:\n${node.agent.output.join("\n")}`);
        },
      );
  }

  admin({ addresses }: SiteNode, page: string): Promise<string> {
    return this.client.call("get", `http://${addresses[0]}:7432/${page}`).catch(() => "");
  }

  announce(...nodes: readonly SiteNode[]): void {
    for (const [at, address] of balanced.entries())
      this.router.ip(
        `route replace ${address} ${nodes.map(({ addresses }) => `nexthop via ${addresses[at]}`).join(" ")}`,
      );
  }

  /** Waits until the node's kernel asks so many peers about each address. */
  async knows({ name, host }: SiteNode, claimants: number): Promise<void> {
    await until(`${name} to know ${claimants} claimants`, () => {
      const text = sh(host, "for ip in ip ip6; do nft list map $ip baton_services claimants; done");
      return balanced.every((address) => text.split(address).length - 1 === claimants);
    });
  }

  async events(reason: string): Promise<string[]> {
    return (await this.api.call("list", paths.events)).flatMap(
      (event) => (event.reason === reason && event.message) || [],
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.resources.disposeAsync();
  }

  #host(name: string): Host {
    const host = this.#topology.host(name);
    host.sh("sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1");
    return host;
  }
}

/** The outcome for so many flows of each protocol to each address. */
export const all = (count: number, tcp = "ok", udp = "ok"): Record<string, number> => ({
  [`tcp ${tcp}`]: count * balanced.length,
  [`udp ${udp}`]: count * balanced.length,
});

/** The packets that the node has handed to peers. */
export function handed({ host }: SiteNode): number {
  return [...host.exec("nft", "list counters").matchAll(/packets (\d+)/g)].reduce(
    (sum, [, count]) => sum + Number(count),
    0,
  );
}
