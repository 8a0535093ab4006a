/**
 * Two hosts on different networks, with a floating address of each family. lb1 is a virtual machine, and lb2 a namespace in it.
 * The router and the client are namespaces of this machine. The router checks source addresses.
 */
import { expect } from "vitest";
import { stringify } from "yaml";
import { Client } from "../../../services/lab/traffic/driver.ts";
import { ports } from "../../../services/lab/traffic/protocol.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { floatingTable } from "../../../src/host/dataplane/floating/layout.ts";
import { peerSet } from "../../../src/host/dataplane/floating/sets.ts";
import type { TunnelKind } from "../../../src/host/dataplane/floating/tunnel.ts";
import { Namespace } from "../../system/kernel/namespace.ts";
import { Machine, stepMs } from "./machine.ts";
import { patienceFile } from "./system.ts";

export const families = [4, 6] as const;
const hosts = ["lb1", "lb2"] as const;
type Family = (typeof families)[number];
type Host = (typeof hosts)[number];

const networks = { lb1: 11, lb2: 12, client: 20 } as const;
const at = (family: Family, network: number, host: number): string =>
  family === 4 ? `10.0.${network}.${host}` : `2001:db8:${network}::${host}`;
const own = (family: Family, host: Host): string => at(family, networks[host], 2);
const inside = (host: Host): string => (host === "lb1" ? "" : `ip netns exec ${host}`);
const agentOf = (host: Host): string => (host === "lb1" ? "agent" : `agent-${host}`);
const otherThan = (host: Host): Host => (host === "lb1" ? "lb2" : "lb1");
const eventually = { timeout: stepMs / 5, interval: 2_000 };
const keyFile = "/etc/baton/floating.key";

export const floatingAddress = (family: Family): string => at(family, 1, 100);

export class RoutedMachine implements AsyncDisposable {
  readonly machine: Machine;
  readonly #router: Namespace;
  readonly #outside: Namespace;
  readonly #cleanUp: AsyncDisposableStack;

  private constructor(machine: Machine, router: Namespace, outside: Namespace, cleanUp: AsyncDisposableStack) {
    this.machine = machine;
    this.#router = router;
    this.#outside = outside;
    this.#cleanUp = cleanUp;
  }

  /** Both hosts run the test servers. No host holds the addresses, and no agent runs. */
  static async start(system: string): Promise<RoutedMachine> {
    await using cleanUp = new AsyncDisposableStack();
    const router = cleanUp.use(new Namespace("tunnel-router"));
    const outside = cleanUp.use(new Namespace("tunnel-client"));
    router.exec("sh", "-ec", routerScript(outside.name));
    outside.exec("sh", "-ec", endScript("eth0", networks.client));
    const cables = hosts.map((host) => ({ port: host, linkAddress: `02:00:00:00:${networks[host]}:02` }));
    const network = { namespace: router.name, cables };
    const machine = cleanUp.use(await Machine.boot({ system, clock: "real", network }));
    await machine.run(machineScript);
    return new RoutedMachine(machine, router, outside, cleanUp.move());
  }

  client(): Client {
    return new Client(["ip", "netns", "exec", this.#outside.name]);
  }

  runAt(host: Host, script: string): Promise<string> {
    return this.machine.run(`${inside(host)} sh -e <<'SCRIPT'\n${script}\nSCRIPT`);
  }

  /** Restarts both agents with this kind of tunnel, and waits until their test packets of full size return. */
  async useTunnels(channel: TunnelKind): Promise<void> {
    for (const host of hosts) {
      const floating = families.map((family) => ({
        address: floatingAddress(family),
        peers: [own(family, otherThan(host))],
        channel,
        ...(channel === "wireguard" && { keyFile }),
      }));
      const stateDirectory = `/var/lib/baton/${agentOf(host)}`;
      const config = stringify({ name: host, stateDirectory, floating });
      await this.machine.run(`cat >/etc/baton/${agentOf(host)}.yaml <<'END'\n${config}END`);
    }
    await this.machine.run(`systemctl restart ${hosts.map((host) => `baton-${agentOf(host)}`).join(" ")}`);
    for (const host of hosts)
      for (const family of families) {
        const set = `${floatingTable(family)} ${peerSet("full_size", own(family, otherThan(host)) as IpAddress)}`;
        await expect.poll(() => this.runAt(host, `nft list set ${set}`), eventually).toContain("elements");
      }
  }

  /** Connects lb1 from its own address to the floating one. The result exchanges a line on that connection. */
  async connectFromOwnAddress(family: Family, name: string): Promise<() => Promise<void>> {
    const file = `/run/${name}-${family}`;
    const written = (address: string): string => (family === 4 ? address : `[${address}]`);
    const server = `TCP${family}:${written(floatingAddress(family))}:${ports.echo},bind=${written(own(family, "lb1"))}`;
    const received = () => this.machine.run(`cat ${file}.out`);
    await this.machine.run(`mkfifo ${file}; touch ${file}.out; socat - '${server}' <>${file} >${file}.out 2>&1 &`);
    await expect.poll(received, eventually).toBe("lb1\n");
    return async () => {
      await this.machine.run(`echo again 1<>${file}`);
      await expect.poll(received, eventually).toBe("lb1\nagain\n");
    };
  }

  /** Moves the addresses as BGP would: the new holder takes them, the router follows, and the other host gives them up. */
  async move(to: Host): Promise<void> {
    const addresses = families.map(floatingAddress);
    await this.runAt(to, addresses.map((address) => `ip address replace ${address} dev lo`).join("\n"));
    for (const family of families) this.#router.ip(`route replace ${floatingAddress(family)} via ${own(family, to)}`);
    const flush = addresses.map((address) => `ip address flush dev lo to ${address}`);
    await this.runAt(otherThan(to), flush.join("\n"));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#cleanUp.disposeAsync();
  }
}

function addressLines(device: string, network: number, host: number): string {
  return `ip address add ${at(4, network, host)}/24 dev ${device}
ip address add ${at(6, network, host)}/64 dev ${device} nodad
ip link set ${device} up`;
}

function routerScript(clientNamespace: string): string {
  return `sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1
ip link add client type veth peer name eth0 netns ${clientNamespace}
${hosts.map((host) => `ip tuntap add ${host} mode tap`).join("\n")}
${Object.entries(networks)
  .map(([device, network]) => addressLines(device, network, 1))
  .join("\n")}
nft 'table inet sources { chain forward { type filter hook forward priority 0; fib saddr . iif oif missing drop; }; }'`;
}

function endScript(device: string, network: number): string {
  return `${addressLines(device, network, 2)}
${families.map((family) => `ip route add default via ${at(family, network, 1)}`).join("\n")}
sysctl -qw net.ipv4.ip_nonlocal_bind=1 net.ipv6.ip_nonlocal_bind=1 net.ipv4.conf.all.rp_filter=1`;
}

const server = "/usr/lib/baton/node/bin/node /usr/lib/baton/dist/services/lab/traffic/server.js";
const serverLines = hosts.flatMap((host) =>
  families.map(
    (family) =>
      `systemd-run --unit server-${host}-${family} ${inside(host)} sh -c 'sleep infinity | ${server} ${host} ${floatingAddress(family)}'`,
  ),
);

/** No module is loaded beforehand: the agents must get them from within their units' sandbox. */
const machineScript = `systemctl mask --now systemd-networkd.socket systemd-networkd systemd-networkd-wait-online
${endScript("eth0", networks.lb1)}
ip netns add lb2
ip link set eth1 netns lb2
ip netns exec lb2 sh -e <<'END'
ip link set lo up
${endScript("eth1", networks.lb2)}
END
sed 's#baton/agent#baton/agent-lb2#; s#^Nice=.*#&\\nNetworkNamespacePath=/run/netns/lb2#' \\
  /lib/systemd/system/baton-agent.service >/etc/systemd/system/baton-agent-lb2.service
# With their higher priority, two emulated agents would leave the servers no time.
printf '%s\\n' [Service] Nice=0 >>${patienceFile}
systemctl daemon-reload
(umask 077; wg genkey >${keyFile})
${serverLines.join("\n")}
until [ "$(journalctl --unit 'server-*' | grep -c ready)" = ${serverLines.length} ]; do sleep 3; done`;
