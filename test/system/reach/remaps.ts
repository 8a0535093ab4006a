/** The rows for remaps. The control is the lab's network with ordinary NAT or addresses in place of baton. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { linkAddressFor, segmentNumber } from "../../../services/lab/addresses.ts";
import { runCommand } from "../../../services/lab/command.ts";
import { runBaton } from "../../../services/lab/demo/baton.ts";
import { createLabDirectory, labDirectory, type OpenLab } from "../../../services/lab/directory.ts";
import { hostOf, removeLab, serviceOf } from "../../../services/lab/lab.ts";
import { buildNetwork } from "../../../services/lab/network.ts";
import { defaultOptions, flagOf, type LabOptions } from "../../../services/lab/options.ts";
import { planLab } from "../../../services/lab/plan.ts";
import { killService } from "../../../services/lab/services.ts";
import { vxlanPort } from "../../../src/host/dataplane/agent/channel-ports.ts";
import { Connection, isListening, type Target } from "../../comparison/sockets.ts";
import { Namespace } from "../kernel/namespace.ts";
import { until } from "../lab-fixture.ts";
import { type Attempt, checkout, type Network, type Row, type Sender, type State } from "./compare.ts";
import { type Firewall, flushBaton, loadFirewall } from "./firewalls.ts";
import { Servers } from "./servers.ts";

interface Variant {
  /** On a LAN the instances have a second device for clients, and strict reverse-path filters. */
  readonly edge: "gateways" | "lan";
  readonly family: "ipv4" | "ipv6";
  readonly options: string;
  readonly hasContainers?: true;
}

const instances = ["vm-a", "vm-b"] as const;
type Instance = (typeof instances)[number];

/**
 * During the remap the clients' packets arrive at the front host, which passes some on to the back host. Only the back host listens
 * at `unserved` and `closedAtBack`. Containers serve `published`.
 */
const ports = { open: 7000, closed: 7001, closedAtFront: 7002, closedAtBack: 7003, unserved: 7004, published: 7005 };
const protocols = ["tcp", "udp"] as const;
const timeoutMs = 240_000;
/** What `baton doctor` advises. */
const acceptMarked = "nft insert rule inet firewall forward meta mark and 0x0fff0000 != 0 accept";

const plans = {
  ipv4: {
    ...{ ip: "ip", flag: "-4", length: 24, forwarding: "net.ipv4.ip_forward", any: "0.0.0.0" },
    ...{ banned: "198.51.100.3", tunnelled: "192.0.2.77", forged: "192.0.2.78", containers: "172.17.0." },
    gateways: { "vm-a": "203.0.113.10", "vm-b": "203.0.113.11" },
    lan: { "vm-a": "10.0.1.100", "vm-b": "10.0.1.101" },
  },
  ipv6: {
    ...{ ip: "ip6", flag: "-6", length: 64, forwarding: "net.ipv6.conf.all.forwarding", any: "::" },
    ...{ banned: "2001:db8:c::3", tunnelled: "2001:db8:e::77", forged: "2001:db8:e::78", containers: "fd17::" },
    gateways: { "vm-a": "2001:db8:f::10", "vm-b": "2001:db8:f::11" },
    lan: { "vm-a": "2001:db8:1::100", "vm-b": "2001:db8:1::101" },
  },
} as const;

class RemapNetwork implements Network {
  readonly #variant: Variant;
  readonly #plan: (typeof plans)[keyof typeof plans];
  readonly #options: Partial<LabOptions> & Pick<LabOptions, "name">;
  readonly #lab: OpenLab;
  readonly #front: Instance;
  readonly #back: Instance;
  readonly #containers = new Map<string, string>();
  #resources = new DisposableStack();
  #servers = new Servers();
  #state: State | undefined;
  #kept: Connection | undefined;

  constructor(variant: Variant) {
    const { edge, family, options } = variant;
    this.#variant = variant;
    this.#plan = plans[family];
    const size = { instances: 2, trackers: 1, clients: 2, mtu: 1600 };
    this.#options = { name: "baton-t-reach-remap", edge, family, ...size, ...(edge === "lan" && { hosts: "real" }) };
    this.#lab = { plan: planLab({ ...defaultOptions, ...this.#options }), directory: labDirectory(this.#options.name) };
    [this.#front, this.#back] = options.includes("--steer source") ? instances : (["vm-b", "vm-a"] as const);
  }

  async buildControl(): Promise<void> {
    const { ip, forwarding, gateways, lan } = this.#plan;
    await this.#remove();
    createLabDirectory(this.#lab.directory, { ...defaultOptions, ...this.#options });
    await buildNetwork(this.#lab.plan, this.#lab.directory);
    // The lab's hosts boot with baton's gate.
    for (const { name } of this.#lab.plan.hosts) await this.#run(name, "nft flush ruleset");
    for (const host of instances) {
      const translation = natRule("prerouting", `${ip} daddr ${gateways[host]} dnat ${ip} to ${this.#privateOf(host)}`);
      if (this.#variant.edge === "lan") await this.#run(host, `ip addr add ${lan[host]} dev eth1`);
      else await this.#run("gw1", `sysctl -w ${forwarding}=1`, translation);
    }
    await this.#equip();
  }

  async setFirewall(firewall: Firewall): Promise<void> {
    for (const host of instances) {
      const closedPorts = [ports.closed, host === this.#front ? ports.closedAtFront : ports.closedAtBack];
      const perimeter = {
        untrustedDevices: [this.#variant.edge === "lan" ? "eth1" : "eth0", "pod0"],
        banned: [this.#plan.banned],
        openPorts: [...Object.values(ports).filter((port) => !closedPorts.includes(port)), vxlanPort],
        closedPorts,
      };
      // The agents' connections began without tracking, so the firewall does not know them as established.
      const acceptControl = "nft 'insert rule inet firewall input tcp sport { 4222, 7400, 7410 } accept'";
      await this.#run(host, loadFirewall(firewall, perimeter), acceptMarked, acceptControl);
    }
  }

  attempts(): readonly Attempt[] {
    const isWorking = this.#state !== "rules flushed";
    const senders: [Sender, string][] = [
      ["client", "client1"],
      ["banned client", "client2"],
    ];
    if (this.#variant.edge === "lan") senders.push(["neighbour", "neighbour1"]);
    const wanted = [ports.open, ports.unserved, ...(this.#variant.hasContainers ? [ports.published] : [])];
    const ordinary = senders.flatMap(([sender, host]) =>
      Object.entries(ports)
        // The neighbour's packets don't meet the front host.
        .filter(([, port]) => sender !== "neighbour" || port !== ports.closedAtFront)
        .flatMap(([name, port]) =>
          protocols.map((protocol): Attempt => {
            const address = this.#publicOf(port === ports.closedAtFront ? this.#front : this.#back);
            const succeeds = () => this.#servers.isReached(protocol, this.#target(host, address, port));
            const isWanted = isWorking && sender === "client" && wanted.includes(port);
            return { sender, goal: `${protocol}/${name}`, isWanted, succeeds };
          }),
        ),
    );
    return [...ordinary, ...this.#detours()];
  }

  async enter(state: State): Promise<void> {
    const signal = AbortSignal.timeout(timeoutMs);
    if (state === "at rest") {
      await this.#remove();
      const flags = Object.entries(this.#options).flatMap(([key, value]) => [`--${flagOf(key)}`, String(value)]);
      await promisify(execFile)(process.execPath, [join(checkout, "services/lab/main.ts"), "up", ...flags], { signal });
      await this.#equip();
    }
    if (state === "draining") await this.#remap(signal);
    if (state === "agent stopped") {
      for (const host of instances) await killService(this.#lab, serviceOf(this.#lab, `agent-${host}`), signal);
      if ((await this.#kept?.ask("name\n")) !== "vm-a") throw new Error("the old connection has broken");
    }
    if (state === "rules flushed") for (const host of instances) await this.#run(host, flushBaton);
    this.#state = state;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#remove();
  }

  /** Datagrams that don't take the clients' way. */
  #detours(): Attempt[] {
    const { tunnelled, forged } = this.#plan;
    const { edge, hasContainers } = this.#variant;
    const send = (sender: Sender, host: string, goal: string, address: string, source?: string): Attempt => ({
      sender,
      goal,
      succeeds: () => this.#servers.isReached("udp", { ...this.#target(host, address, ports.open), source }),
    });
    const inTunnel = edge === "lan" ? this.#plan.lan["vm-a"] : this.#backEnd;
    return [
      send("third host", "tracker1", "the tunnel", inTunnel, tunnelled),
      ...(hasContainers ? [send("container", `pod-${this.#front}`, "the tunnel", inTunnel, tunnelled)] : []),
      // A documented limit: only baton's rules replace a strict reverse-path filter that it has made loose.
      ...(this.#state === "rules flushed"
        ? []
        : [send("third host", "tracker1", "a private address, with a client's source", this.#backEnd, forged)]),
      ...(edge === "lan"
        ? ["nats1", "vm-a"].map((host) =>
            send("neighbour", "neighbour1", `${host}, routed by vm-b`, this.#privateOf(host)),
          )
        : []),
    ];
  }

  async #remap(signal: AbortSignal): Promise<void> {
    const address = this.#publicOf("vm-a");
    this.#kept = this.#resources.use(
      new Connection(this.#target("client1", address, ports.open), { lifeMs: timeoutMs }),
    );
    await this.#kept.ask("name\n");
    const args = `remap ${address} --to vm-b --yes --wait draining ${this.#variant.options}`.split(" ");
    const { code, stderr, json } = await runBaton(this.#lab, args, { signal });
    if (code !== 0) throw new Error(`the remap failed: ${stderr} ${JSON.stringify(json.at(-1))}`);
  }

  /** Adds the servers, the containers, and what the senders need. */
  async #equip(): Promise<void> {
    const { any, forged, lan, flag } = this.#plan;
    const { edge, family, hasContainers } = this.#variant;
    this.#servers = this.#resources.use(new Servers());
    this.#servers.listen(this.#namespace("nats1"), "nats1", ports.open, any);
    for (const host of instances) {
      const own = host === this.#back ? [ports.closedAtBack, ports.unserved] : [];
      for (const port of [ports.open, ports.closed, ports.closedAtFront, ...own])
        this.#servers.listen(this.#namespace(host), host, port, any);
      if (hasContainers) await this.#addContainer(host);
    }
    await this.#run("tracker1", `ip addr add ${forged} dev lo`, ...this.#tunnel());
    for (const client of ["client1", "client2"])
      for (const host of instances) {
        const target = this.#target(client, this.#publicOf(host), hasContainers ? ports.published : ports.open);
        await until(`${client} to reach ${host}`, 30_000, () => isListening(target));
      }
    if (edge !== "lan") return;
    await this.#run(
      "neighbour1",
      `ip neigh replace ${lan["vm-a"]} dev eth0 lladdr ${linkAddressFor(segmentNumber("server", 0).ipv4)}`,
      ...["nats1", "vm-a"].map(
        (host) => `ip ${flag} route add ${this.#privateOf(host)} via ${segmentNumber("server", 1)[family]}`,
      ),
    );
  }

  async #addContainer(host: Instance): Promise<void> {
    const { ip, containers, length, forwarding, any } = this.#plan;
    const pod = `pod-${host}`;
    const { name } = this.#resources.use(new Namespace(`reach-${pod}`));
    this.#containers.set(pod, name);
    await this.#run(pod, "sysctl -w net.ipv6.conf.default.accept_dad=0");
    await this.#run(
      host,
      `ip link add pod0 up type veth peer name eth0 netns ${name}`,
      `ip addr add ${containers}1/${length} dev pod0`,
      `sysctl -w ${forwarding}=1`,
      natRule("prerouting", `meta l4proto { tcp, udp } th dport ${ports.published} dnat ${ip} to ${containers}2`),
      natRule("postrouting", `iifname pod0 udp dport ${vxlanPort} snat ${ip} to ${this.#endOf(host)}`),
    );
    await this.#run(
      pod,
      "ip link set eth0 up",
      `ip addr add ${containers}2/${length} dev eth0`,
      `ip route add default via ${containers}1`,
      ...this.#tunnel(),
    );
    this.#servers.listen(name, pod, ports.published, any);
  }

  /** Commands for an ordinary VXLAN device with the numbers of the first channel. */
  #tunnel(): string[] {
    const { tunnelled, flag, lan } = this.#plan;
    return [
      `ip link add stranger up type vxlan id 1 remote ${this.#backEnd} dstport ${vxlanPort}`,
      `ip addr add ${tunnelled} dev lo`,
      `ip ${flag} rule add from ${tunnelled} table 99`,
      `ip ${flag} route add default dev stranger table 99`,
      ...[this.#backEnd, lan["vm-a"]].map((address) => `ip neigh add ${address} dev stranger lladdr 02:62:61:00:01:01`),
    ];
  }

  get #backEnd(): string {
    return this.#endOf(this.#back);
  }

  /** Behind gateways, vm-b's first private address is taken. */
  #endOf(host: Instance): string {
    return this.#privateOf(host, host === "vm-b" && this.#variant.edge === "gateways" ? 1 : 0);
  }

  #privateOf(host: string, index = 0): string {
    return hostOf(this.#lab, host).cables[0]?.numbers[index]?.[this.#variant.family] ?? "";
  }

  /** Before the remap each host has an address of its own. During it, vm-a's address leads to both. */
  #publicOf(host: Instance): string {
    const isBefore = this.#state === undefined || this.#state === "at rest";
    return this.#plan[this.#variant.edge][isBefore ? host : "vm-a"];
  }

  #target(host: string, address: string, port: number): Target {
    return { namespace: this.#namespace(host), address, port };
  }

  #namespace(host: string): string {
    return this.#containers.get(host) ?? hostOf(this.#lab, host).namespace;
  }

  async #run(host: string, ...commands: readonly string[]): Promise<void> {
    await runCommand("ip", ["netns", "exec", this.#namespace(host), "sh", "-ec", commands.join("\n")]);
  }

  async #remove(): Promise<void> {
    this.#resources.dispose();
    this.#resources = new DisposableStack();
    await removeLab(this.#options.name, AbortSignal.timeout(timeoutMs));
  }
}

function natRule(hook: string, rule: string): string {
  const priority = hook === "prerouting" ? -100 : 100;
  return `nft 'table inet nat { chain ${hook} { type nat hook ${hook} priority ${priority}; ${rule}; }; }'`;
}

function row(variant: Variant, ...inCi: readonly Firewall[]): Row {
  const { edge, family, options, hasContainers } = variant;
  return {
    name: `a remap: ${edge}, ${family}, ${options}${hasContainers ? ", containers" : ""}`,
    ...(inCi.length > 0 && { inCi }),
    async build() {
      await using undo = new AsyncDisposableStack();
      const network = undo.use(new RemapNetwork(variant));
      await network.buildControl();
      undo.move();
      return network;
    },
  };
}

const hasContainers = true;

export const remapRows: readonly Row[] = [
  row(
    { edge: "gateways", family: "ipv6", options: "--channel vxlan", hasContainers },
    { by: "device", policy: "accept" },
  ),
  row({ edge: "lan", family: "ipv4", options: "--channel direct --share 0%" }, { by: "device", policy: "drop" }),
  row({ edge: "gateways", family: "ipv4", options: "--channel direct --share 0%", hasContainers }),
  row({ edge: "gateways", family: "ipv4", options: "--channel vxlan --steer source", hasContainers }),
  row({ edge: "lan", family: "ipv6", options: "--channel direct --affinity client" }),
];
