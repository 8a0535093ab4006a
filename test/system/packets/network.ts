/**
 * A client, a gateway, a holder and an owner, each in a namespace. Gateway and holder have baton's rules. Every host
 * captures the crafted packets that reach it, by the client's port. Client and owner answer none.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gatewayTable, renderTable } from "../../../src/dataplane/gateway-ruleset.ts";
import type { AgentState } from "../../../src/node/state.ts";
import { targetLink } from "../../unit/dataplane/agent-states.ts";
import { before, devices, ip, prefix } from "../../unit/dataplane/gateway-states.ts";
import { Actor } from "../kernel/actor.ts";
import type { AgentKernelCalls } from "../kernel/agent-kernel.script.ts";
import { Namespace } from "../kernel/namespace.ts";
import type { PeerCalls } from "../kernel/peer.script.ts";

const places = ["client", "gateway", "holder", "owner"] as const;
export type Place = (typeof places)[number];

/** The holder has sockets at these ports. Only the one at `echo` answers. */
export const open = { tcp: 80, dns: 53, udp: 5_060, quic: 443, echo: 7 } as const;
/** Every crafted packet has DSCP AF11 and ECT(1). A capture takes only packets that still have them. */
export const trafficClass = 0x29;

const plans = {
  ipv4: {
    ip: "ip",
    ttl: "ttl",
    length: 24,
    client: "198.51.100.2",
    outside: "198.51.100.1",
    public: "203.0.113.10",
    gateway: "10.77.0.1",
    holder: "10.77.0.12",
    owner: "10.77.0.11",
  },
  ipv6: {
    ip: "ip6",
    ttl: "hoplimit",
    length: 64,
    client: "2001:db8:c::2",
    outside: "2001:db8:c::1",
    public: "2001:db8::10",
    gateway: "fd77::1",
    holder: "fd77::12",
    owner: "fd77::11",
  },
} as const;

export class PacketNetwork implements AsyncDisposable {
  readonly plan: (typeof plans)[keyof typeof plans];
  readonly hosts: Readonly<Record<Place, Namespace>>;
  readonly #resources = new AsyncDisposableStack();
  #agent: Actor<AgentKernelCalls> | undefined;
  #generation = 0;

  constructor(family: keyof typeof plans) {
    this.plan = plans[family];
    const host = (place: Place) => this.#resources.use(new Namespace(`${family}-${place}`));
    this.hosts = { client: host("client"), gateway: host("gateway"), holder: host("holder"), owner: host("owner") };
  }

  async start(): Promise<void> {
    this.#connect();
    this.#translate();
    this.#capture();
    const directory = mkdtempSync(join(tmpdir(), "baton-t-packets-"));
    this.#resources.defer(() => rmSync(directory, { recursive: true }));
    const server = await this.peer("holder");
    await server.call("listen", open.tcp);
    for (const port of [open.dns, open.udp, open.quic]) await server.call("serve", port);
    await server.call("serve", open.echo, "holder");
    this.#agent = this.#resources.use(await Actor.start<AgentKernelCalls>(this.hosts.holder, "agent-kernel.script.ts"));
    await this.#agent.call("open", join(directory, "sysctls.json"));
  }

  /** Starts a process with sockets on a host. */
  async peer(place: Place): Promise<Actor<PeerCalls>> {
    return this.#resources.use(await Actor.start<PeerCalls>(this.hosts[place], "peer.script.ts"));
  }

  async apply(state: AgentState): Promise<void> {
    await this.#agent?.call("apply", state, ++this.#generation);
  }

  /** For each port of the client, the hosts that have got its packet, with the packet's time to live there. */
  captured(): ReadonlyMap<number, Partial<Record<Place, number>>> {
    const all = new Map<number, Partial<Record<Place, number>>>();
    for (const place of places)
      for (const [, port, ttl] of this.hosts[place]
        .exec("nft", "list set inet capture seen")
        .matchAll(/(\d+) \. (\d+)/g))
        all.set(Number(port), { ...all.get(Number(port)), [place]: Number(ttl) });
    return all;
  }

  /** The ports at which the client has got a reset of the holder. */
  resets(): readonly number[] {
    const [, elements = ""] = this.hosts.client.exec("nft", "list set inet capture resets").split("elements");
    return elements.match(/\d+/g)?.map(Number) ?? [];
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync();
  }

  #connect(): void {
    const { plan, hosts } = this;
    const { client, gateway } = hosts;
    for (const place of places) hosts[place].exec("sysctl", "-qw", "net.ipv6.conf.default.accept_dad=0");
    gateway.exec("sysctl", "-qw", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1");
    // Frames between holder and owner must not pass the gateway's rules.
    gateway.exec("sysctl", "-qew", "net.bridge.bridge-nf-call-iptables=0", "net.bridge.bridge-nf-call-ip6tables=0");
    client.connect("eth0", `${plan.client}/${plan.length}`, gateway, "eth0", `${plan.outside}/${plan.length}`);
    client.ip(`route add default via ${plan.outside}`);
    gateway.ip("link add eth1 up type bridge mcast_snooping 0");
    gateway.ip(`addr add ${plan.gateway}/${plan.length} dev eth1`);
    for (const place of ["holder", "owner"] as const) {
      const address = place === "owner" ? ` address ${targetLink.peerLinkAddress}` : "";
      gateway.ip(`link add ${place} up master eth1 type veth peer name eth0${address} netns ${hosts[place].name}`);
      hosts[place].ip("link set eth0 up");
      hosts[place].ip(`addr add ${plan[place]}/${plan.length} dev eth0`);
      hosts[place].ip(`route add default via ${plan.gateway}`);
    }
  }

  #translate(): void {
    const { plan } = this;
    const state = {
      ...before,
      fabric: [prefix(`${plan.gateway}/${plan.length}`)],
      publicPrefixes: [prefix(plan.public)],
      mappings: [{ address: ip(plan.public), private: ip(plan.holder), generation: 1n }],
      accepts: [],
    };
    this.hosts.gateway.exec("nft", renderTable(gatewayTable(devices, state, new Set())));
  }

  #capture(): void {
    const { ip, ttl, client, holder, owner, public: service } = this.plan;
    const note = (from: string, to: string) =>
      `${ip} saddr ${from} ${ip} daddr ${to} ${ip} dscp af11 ${ip} ecn ect1 ` +
      `update @seen { th ${from === client ? "sport" : "dport"} . ${ip} ${ttl} }`;
    const rules: Record<Place, readonly string[]> = {
      client: [`${note(service, client)} drop`, "tcp flags & rst == rst update @resets { tcp dport }", "drop"],
      gateway: [note(client, holder), note(holder, client)],
      holder: [note(client, holder)],
      owner: [note(client, owner), "drop"],
    };
    for (const place of places) {
      const table = `table inet capture {
        set seen { typeof tcp sport . ${ip} ${ttl}; flags dynamic; }
        set resets { type inet_service; flags dynamic; }
        chain arrivals {
          type filter hook ${place === "gateway" ? "forward" : "input"} priority 100
          meta l4proto != { tcp, udp } accept
          ${rules[place].join("\n")}
        }
      }`;
      this.hosts[place].exec("nft", table);
    }
  }
}
