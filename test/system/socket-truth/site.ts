/** The hosts of one seed: two instances of the lab with a container each, and a peer. Other seeds share none of them. */

import { fabricNumbers, gatewayPublicNumber } from "../../../services/lab/addresses.ts";
import { runCommand, tryCommand } from "../../../services/lab/command.ts";
import { bridgeOf } from "../../../services/lab/network-script.ts";
import type { Cluster } from "./cluster.ts";
import { setSysctl } from "./truth/kernel.ts";
import { emptyLog, type Log } from "./truth/log.ts";
import { firstPort, type Instance, type Network, portsOfPath } from "./truth/scene.ts";
import { outwardFaults } from "./truth/tcp-socket.ts";
import { Gate } from "./truth/waiting.ts";

export interface AddressKind {
  readonly name: string;
  /** The holder has the address on its device, and the peer is its neighbour. So connections can be older than baton. */
  readonly isOnHost: boolean;
  /** A move keeps no connection that still waits for its socket. */
  readonly keepsOnlySockets?: true;
  /** Gives baton the address. The holder's agent runs. Returns the address that the holder's sockets have. */
  add(site: Site): Promise<string>;
  /** Returns when new connections go to the target, and likewise returns its sockets' address. */
  move(site: Site, target: SiteInstance): Promise<string>;
}

export interface Traits {
  readonly kind: AddressKind;
  readonly family: "ipv4" | "ipv6";
  readonly hasContainers: boolean;
  /** A stateful firewall has used connection tracking before baton. */
  readonly hasFirewall: boolean;
}

export interface SiteInstance extends Instance {
  /** Its address on the fabric. */
  readonly own: string;
}

const networks = {
  fabric: { ipv4: "10.77.0.", ipv6: "fd77::" },
  clients: { ipv4: "198.51.100.", ipv6: "2001:db8:c::" },
  public: { ipv4: "203.0.113.", ipv6: "2001:db8:f::" },
  containers: { ipv4: "172.17.0.", ipv6: "fd17::" },
} as const;
const firstNumber = { peer: 61, address: 201 };

export class Site implements Network, AsyncDisposable {
  readonly cluster: Cluster;
  readonly traits: Traits;
  readonly address: string;
  readonly peer: Network["peer"];
  readonly instances: readonly [SiteInstance, SiteInstance];
  holder: { readonly instance: SiteInstance; readonly localAddress: string };
  readonly holderGate = new Gate();
  readonly entryGate = new Gate();
  readonly log: Log = emptyLog();
  readonly #pair: number;
  readonly #namespaces = new AsyncDisposableStack();

  /** `pair`: the number of its instances in the lab, from 0. */
  constructor(cluster: Cluster, pair: number, traits: Traits) {
    const { name } = cluster.lab.plan.options;
    const { family, kind } = traits;
    const instance = (index: number): SiteInstance => {
      const host = `vm-${String.fromCharCode("a".charCodeAt(0) + index)}`;
      const own = fabricNumbers("instance", index)[0]?.[family] ?? "";
      return { name: host, namespace: cluster.namespace(host), container: `${name}-box${index}`, own };
    };
    this.cluster = cluster;
    this.traits = traits;
    this.#pair = pair;
    this.address = `${networks[kind.isOnHost ? "fabric" : "public"][family]}${firstNumber.address + pair}`;
    const peer = `${networks[kind.isOnHost ? "fabric" : "clients"][family]}${firstNumber.peer + pair}`;
    this.peer = { namespace: `${name}-peer${pair}`, address: peer };
    this.instances = [instance(2 * pair), instance(2 * pair + 1)];
    this.holder = { instance: this.instances[0], localAddress: this.address };
  }

  /** The instance that does not have the address. */
  get other(): SiteInstance {
    return this.instances[this.holder.instance === this.instances[0] ? 1 : 0];
  }

  sh(namespace: string, script: string): Promise<string> {
    return runCommand("ip", ["netns", "exec", namespace, "sh", "-ec", script]);
  }

  /** The words of `ip address add` for an address of a host that is alone in a prefix, or shares the lab's. */
  onDevice(address: string, device: string, prefix: "own" | "shared"): string {
    const [length, flags] = this.traits.family === "ipv4" ? [24, ""] : [64, " nodad"];
    return `${address}${prefix === "shared" ? `/${length}` : ""} dev ${device}${flags}`;
  }

  async build(): Promise<void> {
    await this.#addPeer();
    for (const instance of this.instances) {
      if (this.traits.hasContainers) await this.#addContainer(instance);
      if (this.traits.hasFirewall)
        await this.sh(
          instance.namespace,
          "nft 'table inet firewall { chain input { type filter hook input priority 0; ct state established accept; }; }'",
        );
    }
  }

  /** Older versions leave this to the administrator. */
  countBytes(): void {
    for (const { namespace } of this.instances) setSysctl(namespace, "netfilter/nf_conntrack_acct", "1");
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#namespaces.disposeAsync();
  }

  async #addNamespace(name: string): Promise<void> {
    const remove = async (): Promise<void> => void (await tryCommand("ip", ["netns", "delete", name]));
    await remove();
    await runCommand("ip", ["netns", "add", name]);
    this.#namespaces.defer(remove);
  }

  /** The switch drops the peer's packets, so the peer's kernel does not learn of a loss. */
  async #addPeer(): Promise<void> {
    const { family, kind } = this.traits;
    const port = `peer${this.#pair}`;
    const rules = Object.values(outwardFaults).flatMap(({ dscp, rule }) =>
      rule === undefined ? [] : `iifname ${port} ${family === "ipv4" ? "ip" : "ip6"} dscp ${dscp} ${rule} drop;`,
    );
    await this.#addNamespace(this.peer.namespace);
    await this.sh(
      this.cluster.lab.plan.fabricNamespace,
      `ip link add ${port} type veth peer name eth0 netns ${this.peer.namespace}
       ip link set ${port} master ${bridgeOf[kind.isOnHost ? "fabric" : "clients"]} up
       nft 'table bridge ${port} { chain faults { type filter hook forward priority 0; ${rules.join(" ")} }; }'`,
    );
    await this.sh(
      this.peer.namespace,
      `ip address add ${this.onDevice(this.peer.address, "eth0", "shared")}
       ip link set eth0 up
       ${kind.isOnHost ? "" : `ip route add default via ${gatewayPublicNumber(0)[family]}`}`,
    );
  }

  /** The instance publishes a range of the container's ports, as Docker does. */
  async #addContainer({ namespace, container }: Instance): Promise<void> {
    const { family } = this.traits;
    const [outside, inside] = [1, 2].map((number) => `${networks.containers[family]}${number}`) as [string, string];
    const ports = `${firstPort.container}-${firstPort.container + portsOfPath - 1}`;
    await this.#addNamespace(container);
    setSysctl(namespace, family === "ipv4" ? "ipv4/ip_forward" : "ipv6/conf/all/forwarding", "1");
    await this.sh(
      namespace,
      `ip link add box type veth peer name eth0 netns ${container}
       ip address add ${this.onDevice(outside, "box", "shared")}
       ip link set box up
       nft 'table ${family === "ipv4" ? "ip" : "ip6"} containers { chain published {
         type nat hook prerouting priority dstnat; iifname != box tcp dport ${ports} dnat to ${inside}; }; }'`,
    );
    await this.sh(
      container,
      `ip address add ${this.onDevice(inside, "eth0", "shared")}; ip link set eth0 up; ip route add default via ${outside}`,
    );
  }
}
