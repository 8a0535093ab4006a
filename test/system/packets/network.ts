/**
 * A client, a gateway, a holder and an owner, each in a namespace. Gateway and holder have baton's rules. Every host
 * captures the crafted packets that reach it, by the client's port. Client and owner answer none. The owner gets baton's
 * rules only as the end of a tunnel. The gateway uses its fast path, unless BATON_FAST_PATH is false.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { removeSshTunnels } from "../../../src/agent/channels/ssh-tunnels.ts";
import type { AgentState, Link } from "../../../src/core/node/state.ts";
import { targetLink } from "../../unit/host/dataplane/agent-states.ts";
import { before, ip, prefix } from "../../unit/host/dataplane/gateway-states.ts";
import { startGatewayKernel } from "../gateway/kernel.ts";
import { Actor } from "../kernel/actor.ts";
import type { AgentKernelCalls } from "../kernel/agent-kernel.script.ts";
import { Namespace } from "../kernel/namespace.ts";
import type { PeerCalls } from "../kernel/peer.script.ts";
import { until } from "../lab-fixture.ts";

const places = ["client", "gateway", "holder", "owner"] as const;
export type Place = (typeof places)[number];
type End = "holder" | "owner";

/** The holder has sockets at these ports. Only the one at `echo` answers. */
export const open = { tcp: 80, bound: 81, dns: 53, udp: 5_060, quic: 443, echo: 7 } as const;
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

const captureTable = (place: Place): string => (place === "gateway" ? "netdev capture" : "inet capture");

export class PacketNetwork implements AsyncDisposable {
  readonly plan: (typeof plans)[keyof typeof plans];
  readonly hosts: Readonly<Record<Place, Namespace>>;
  readonly #resources = new AsyncDisposableStack();
  readonly #agents = new Map<End, { readonly actor: Actor<AgentKernelCalls>; readonly directory: string }>();
  /** The holder's listening TCP sockets, by their ports. */
  readonly #listeners = new Map<number, number>();
  #server: Actor<PeerCalls> | undefined;
  #client: Actor<PeerCalls> | undefined;
  #generation = 0;

  constructor(family: keyof typeof plans) {
    this.plan = plans[family];
    const host = (place: Place) => this.#resources.use(new Namespace(`${family}-${place}`));
    this.hosts = { client: host("client"), gateway: host("gateway"), holder: host("holder"), owner: host("owner") };
  }

  async start(): Promise<void> {
    this.#cable();
    await this.#translate();
    this.#capture();
    const server = await this.peer("holder");
    this.#server = server;
    for (const port of [open.tcp, open.bound]) this.#listeners.set(port, await server.call("listen", port));
    for (const port of [open.dns, open.udp, open.quic]) await server.call("serve", port);
    await server.call("serve", open.echo, "holder");
    await this.#agentAt("holder");
  }

  /** Starts a process with sockets on a host. */
  async peer(place: Place): Promise<Actor<PeerCalls>> {
    return this.#resources.use(await Actor.start<PeerCalls>(this.hosts[place], "peer.script.ts"));
  }

  async apply(state: AgentState, end: End = "holder"): Promise<void> {
    await (await this.#agentAt(end)).actor.call("apply", state, ++this.#generation);
  }

  /** Applies the states with links of this kind. From then on, the owner takes the client's packets only from a tunnel. */
  async applyWithTunnel(kind: Link["kind"], states: Readonly<Record<End, AgentState>>): Promise<void> {
    const keys = kind === "ssh" && { holder: await this.#openSsh("owner"), owner: await this.#openSsh("holder") };
    for (const end of ["owner", "holder"] as const) {
      const links = states[end].links.map((link) => ({ ...link, kind, ...(keys && { peerKey: keys[end] }) }));
      await this.apply({ ...states[end], links }, end);
    }
    const { ip, client, holder } = this.plan;
    // A copy that has entered again has the link-layer header of the loopback device.
    for (const rule of [
      `iifname "eth0" ether saddr != 00:00:00:00:00:00 ${ip} saddr ${client} drop`,
      `${ip} saddr ${holder} accept`,
    ])
      this.hosts.owner.exec("nft", `insert rule inet capture arrivals ${rule}`);
    const hasCarrier = (end: End) => /(baton|tun)\d+ .*LOWER_UP/.test(this.hosts[end].ip("-brief link"));
    await until("the tunnel", 20_000, () => hasCarrier("holder") && hasCarrier("owner"));
  }

  /** The process that runs the kernel code of the holder's agent. */
  async holderAgent(): Promise<Actor<AgentKernelCalls>> {
    return (await this.#agentAt("holder")).actor;
  }

  /** Starts the part of the owner's agent that sends the first packets of its containers again. */
  async resendFirstPackets(): Promise<void> {
    await (await this.#agentAt("owner")).actor.call("resendFirstPackets");
  }

  /** Opens a TCP connection from the client to the holder, and returns when the holder has accepted it. */
  async connect(clientPort: number, port: number): Promise<void> {
    const { client, public: service } = this.plan;
    this.hosts.client.exec(
      "nft",
      `insert rule inet capture arrivals tcp dport ${clientPort} tcp flags & rst == 0 accept`,
    );
    this.#client ??= await this.peer("client");
    await this.#client.call("connect", [client, clientPort], [service, port]);
    const listener = this.#listeners.get(port) ?? -1;
    await until("the connection", 10_000, async () => (await this.#server?.call("accept", listener)) !== -1);
  }

  /** For each port of the client, the hosts that have got its packet, with the packet's time to live there. */
  captured(): ReadonlyMap<number, Partial<Record<Place, number>>> {
    const all = new Map<number, Partial<Record<Place, number>>>();
    for (const place of places)
      for (const [, port, ttl] of this.hosts[place]
        .exec("nft", `list set ${captureTable(place)} seen`)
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

  async #agentAt(end: End) {
    const known = this.#agents.get(end);
    if (known !== undefined) return known;
    const directory = mkdtempSync(join(tmpdir(), "baton-t-packets-"));
    this.#resources.defer(() => rmSync(directory, { recursive: true }));
    this.#resources.defer(() => removeSshTunnels(join(directory, "ssh")));
    const actor = this.#resources.use(await Actor.start<AgentKernelCalls>(this.hosts[end], "agent-kernel.script.ts"));
    await actor.call("open", join(directory, "sysctls.json"));
    this.#agents.set(end, { actor, directory });
    return { actor, directory };
  }

  async #openSsh(end: End): Promise<string> {
    const { actor, directory } = await this.#agentAt(end);
    return await actor.call("openSsh", join(directory, "ssh"));
  }

  #cable(): void {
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

  async #translate(): Promise<void> {
    const { plan } = this;
    const state = {
      ...before,
      fabric: [prefix(`${plan.gateway}/${plan.length}`)],
      publicPrefixes: [prefix(plan.public)],
      mappings: [{ address: ip(plan.public), private: ip(plan.holder), generation: 1n }],
      accepts: [],
    };
    const withFastPath = process.env["BATON_FAST_PATH"] !== "false";
    this.#resources.use(await startGatewayKernel(this.hosts.gateway, state, withFastPath));
  }

  #capture(): void {
    const { ip, ttl, client, holder, owner, public: service } = this.plan;
    const note = (from: string, to: string) =>
      `${ip} saddr ${from} ${ip} daddr ${to} ${ip} dscp af11 ${ip} ecn ect1 ` +
      `update @seen { th ${from === client ? "sport" : "dport"} . ${ip} ${ttl} }`;
    const rules: Record<Place, readonly string[]> = {
      client: [`${note(service, client)} drop`, "tcp flags & rst == rst update @resets { tcp dport }", "drop"],
      gateway: [note(client, holder), note(service, client)],
      holder: [note(client, holder)],
      owner: [note(client, owner), "drop"],
    };
    for (const place of places) {
      // Only the egress hook sees the packets of both of the gateway's ways.
      const hook = place === "gateway" ? "egress devices = { eth0, eth1 }" : "input";
      const table = `table ${captureTable(place)} {
        set seen { typeof tcp sport . ${ip} ${ttl}; flags dynamic; }
        set resets { type inet_service; flags dynamic; }
        chain arrivals {
          type filter hook ${hook} priority 2147483646
          meta l4proto != { tcp, udp } accept
          ${rules[place].join("\n")}
        }
      }`;
      this.hosts[place].exec("nft", table);
    }
  }
}
