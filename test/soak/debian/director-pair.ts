/**
 * A pair with keepalived's `virtual_server`, in both families. Both hosts need IPVS, so lb1 and lb2 are namespaces in one virtual
 * machine. The client, its router and the real servers are namespaces of this machine.
 */
import { stringify } from "yaml";
import { protocols } from "../../../src/core/flow/flow.ts";
import { Namespace } from "../../system/kernel/namespace.ts";
import { Conversations, type Ends, everywhere, startEnds } from "../../system/translated/conversations.ts";
import { Machine, stepMs } from "./machine.ts";

export const hosts = ["lb1", "lb2"] as const;
export type Host = (typeof hosts)[number];
const methods = ["DR", "NAT"] as const;
const networks = { outer: 1, client: 2, inner: 9 } as const;
const ports = { DR: 6_001, NAT: 6_002 } as const;
const realPorts = { DR: 6_001, NAT: 7_002 } as const;
const hostNumbers = { lb1: 11, lb2: 12 } as const;

/** The IPv4 and the IPv6 address of a host. */
const at = (network: keyof typeof networks, host: number): string[] => [
  `10.0.${networks[network]}.${host}`,
  `2001:db8:${networks[network]}::${host}`,
];
export const floating = at("outer", 100);
const innerGateway = at("inner", 100);
const realServers = { DR: at("outer", 50), NAT: at("inner", 50) };

const configure = (device: string, addresses: readonly string[], gateways: readonly string[] = []): string =>
  [
    `ip link set ${device} up`,
    `ip address add ${addresses[0]}/24 dev ${device}`,
    `ip address add ${addresses[1]}/64 dev ${device} nodad`,
    ...gateways.map((gateway) => `ip route add default via ${gateway}`),
  ].join("\n");
const forwarding = "sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1";

export class DirectorPair implements AsyncDisposable {
  readonly machine: Machine;
  readonly ends: Readonly<Record<"client" | "DR" | "NAT", Ends>>;
  readonly #resources: AsyncDisposableStack;

  private constructor(machine: Machine, ends: DirectorPair["ends"], resources: AsyncDisposableStack) {
    this.machine = machine;
    this.ends = ends;
    this.#resources = resources;
  }

  /** lb1 has the higher priority and holds the addresses. No agent runs. */
  static async start(system: string): Promise<DirectorPair> {
    await using resources = new AsyncDisposableStack();
    const router = resources.use(new Namespace("ipvs-router"));
    const cables = hosts.flatMap((host) =>
      (["outer", "inner"] as const).map((bridge) => ({
        bridge,
        port: `${host}-${bridge}`,
        linkAddress: `02:00:00:00:0${networks[bridge]}:${hostNumbers[host]}`,
      })),
    );
    const sh = (...lines: string[]) => router.exec("sh", "-ec", lines.join("\n"));
    sh(
      ...Object.keys(networks).map((name) => `ip link add ${name} up type bridge mcast_snooping 0`),
      ...cables.map(({ port, bridge }) => `ip tuntap add ${port} mode tap; ip link set ${port} master ${bridge} up`),
      configure("outer", at("outer", 1)),
      configure("client", at("client", 1)),
      forwarding,
    );
    const start = async (name: string, bridge: string, ...script: string[]): Promise<Ends> => {
      const namespace = resources.use(new Namespace(`ipvs-${name}`));
      sh(`ip link add to-${name} up master ${bridge} type veth peer name eth0 netns ${namespace.name}`);
      namespace.exec("sh", "-ec", script.join("\n"));
      return resources.use(await startEnds(namespace.name));
    };
    const ends = {
      client: await start("client", "client", configure("eth0", at("client", 2), at("client", 1))),
      NAT: await start("nat", "inner", configure("eth0", realServers.NAT, innerGateway)),
      DR: await start(
        "direct",
        "outer",
        configure("eth0", realServers.DR, at("outer", 1)),
        "sysctl -qw net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.all.arp_announce=2",
        ...floating.map((address) => `ip address add ${address} dev lo`),
      ),
    };
    await ends.DR.call("serve", "DR", realPorts.DR, floating);
    await ends.NAT.call("serve", "NAT", realPorts.NAT, everywhere);
    const network = { namespace: router.name, cables };
    const machine = resources.use(await Machine.boot({ system, clock: "instructions", network }));
    await machine.run(`modprobe ip_vs\n${hosts.map(hostScript).join("\n")}\n${untilHeld("lb1")}`);
    return new DirectorPair(machine, ends, resources.move());
  }

  /** For each address and protocol one conversation with direct routing, and one with NAT. */
  async open(over: readonly ("tcp" | "udp")[] = protocols): Promise<Conversations> {
    const servers = new Map(methods.map((method) => [ports[method], method]));
    const group = await Conversations.open(this.ends.client, servers, { over, to: floating, withinMs: stepMs / 10 });
    await group.expectAnswers("hello");
    return group;
  }

  run(host: Host, script: string): Promise<string> {
    return this.machine.run(`BATON_DIRECTORY=/run/${host} ip netns exec ${host} sh -e <<'SCRIPT'\n${script}\nSCRIPT`);
  }

  async startAgents(): Promise<void> {
    for (const host of hosts) {
      const peers = at("outer", hostNumbers[host === "lb1" ? "lb2" : "lb1"]);
      const entries = floating.map((address, index) => ({ address, peers: [peers[index]] }));
      await this.machine.run(`
echo '${stringify({ name: host, stateDirectory: `/run/${host}/state`, floating: entries })}' >/run/${host}/agent.yaml
${startUnit("agent", host)} -p Type=notify baton agent --config /run/${host}/agent.yaml`);
    }
  }

  /** Changes the priority of lb1. */
  async move(to: Host): Promise<void> {
    await this.machine.run(`echo ${to === "lb1" ? 0 : -100} >/run/lb1/weight\n${untilHeld(to)}`);
  }

  async untilHeldBy(host: Host): Promise<void> {
    await this.machine.run(untilHeld(host));
  }

  async startSyncDaemons(): Promise<void> {
    for (const host of hosts)
      await this.run(
        host,
        `sed -i 's/#lvs_sync_daemon/lvs_sync_daemon/' /run/${host}/keepalived.conf
kill -HUP $(cat /run/${host}/main.pid)`,
      );
    await this.machine.run("until pgrep ^ipvs-m && pgrep ^ipvs-b; do sleep 0.5; done");
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync();
  }
}

const startUnit = (name: string, host: Host): string =>
  `systemd-run -q --collect --unit ${name}-${host} -p NetworkNamespacePath=/run/netns/${host}`;

function untilHeld(holder: Host): string {
  const has = (host: Host) => `[ $(ip -n ${host} -o address | grep -c '[.:]100/') = ${host === holder ? 4 : 0} ]`;
  return `until ${hosts.map(has).join(" && ")}; do sleep 0.5; done`;
}

function hostScript(host: Host, position: number): string {
  const directory = `/run/${host}`;
  return `ip netns add ${host}
ip link set eth${2 * position} netns ${host} name eth0
ip link set eth${2 * position + 1} netns ${host} name eth1
ip netns exec ${host} sh -e <<END
ip link set lo up
${forwarding} net.ipv4.conf.all.rp_filter=1
${configure("eth0", at("outer", hostNumbers[host]), at("outer", 1))}
${configure("eth1", at("inner", hostNumbers[host]))}
END
mkdir ${directory}
echo 0 >${directory}/weight
cat >${directory}/keepalived.conf <<END
${keepalivedConfig(host)}
END
${startUnit("keepalived", host)} keepalived -n -f ${directory}/keepalived.conf -p ${directory}/main.pid -r ${directory}/vrrp.pid -c ${directory}/checkers.pid`;
}

function keepalivedConfig(host: Host): string {
  const virtualServers = floating.flatMap((address, index) =>
    methods.flatMap((method) =>
      protocols.map(
        (protocol) => `virtual_server ${address} ${ports[method]} {
  lb_algo rr
  lb_kind ${method}
  protocol ${protocol.toUpperCase()}
  real_server ${realServers[method][index]} ${realPorts[method]} {
  }
}`,
      ),
    ),
  );
  return `global_defs {
  lvs_timeouts tcpfin 3
  #lvs_sync_daemon eth1 inst pair
}
track_file weight {
  file /run/${host}/weight
}
vrrp_instance pair {
  interface eth0
  virtual_router_id 51
  priority ${host === "lb1" ? 150 : 100}
  virtual_ipaddress {
    ${floating[0]}/24
    ${innerGateway[0]}/24 dev eth1
  }
  virtual_ipaddress_excluded {
    ${floating[1]}/64
    ${innerGateway[1]}/64 dev eth1
  }
  track_file {
    weight
  }
}
${virtualServers.join("\n")}`;
}
