/** A network segment in namespaces: a bridge, a client, and the hosts `first` and `second` of a floating address. */
import { type ChildProcess, execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { waitFor } from "../../../src/runtime/retry.ts";
import { type Host as Machine, Topology } from "../../support/topology.ts";
import type { Path } from "../cost/loads.ts";
import type { Installation } from "./installation.ts";

export const floatingAddress = "10.0.1.100";
const own = { client: "10.0.1.50", first: "10.0.1.11", second: "10.0.1.12" } as const;
const peerOf = { first: "second", second: "first" } as const;
export type Host = keyof typeof peerOf;
const hosts = Object.keys(peerOf) as Host[];

export class Segment implements AsyncDisposable {
  readonly #topology: Topology;
  readonly #agents = new Map<Host, ChildProcess>();
  readonly namespaces: Readonly<Record<keyof typeof own | "bridge", Machine>>;
  /** From the client to a server on the first host. */
  readonly path: Path;

  /** The first host holds the address. */
  constructor(name: string) {
    this.#topology = new Topology(name);
    const add = (role: string): Machine => this.#topology.host(role);
    this.namespaces = { bridge: add("bridge"), client: add("client"), first: add("first"), second: add("second") };
    const { bridge, client, first } = this.namespaces;
    this.path = { name, client: client.name, server: first.name, address: floatingAddress };
    const lan = bridge.lan("br0");
    for (const role of ["client", ...hosts] as const) {
      const namespace = this.namespaces[role];
      namespace.join(lan, role);
      namespace.ip(`address add ${own[role]}/24 dev eth0`);
    }
    first.ip(`address add ${floatingAddress}/32 dev eth0`);
    this.#sendTo("first");
  }

  async startAgents(installation: Installation, ...options: readonly string[]): Promise<void> {
    for (const host of hosts) {
      await this.#floating(installation, host, "add", floatingAddress, "--peer", own[peerOf[host]], ...options);
      const config = join(this.#directory(installation, host), "agent.yaml");
      const command = [installation.baton, "agent", "--config", config];
      this.#agents.set(host, this.namespaces[host].start(`agent-${host}`, command, installation.env));
    }
  }

  agentPid(host: Host): number {
    return this.#agents.get(host)?.pid ?? Number.NaN;
  }

  /** Waits until the host's peer answers it, and has reported this role. */
  async untilPeerIs(role: "idle" | "busy", host: Host, installation: Installation, signal: AbortSignal): Promise<void> {
    const hasRole = async (): Promise<boolean> => {
      const [peer] = JSON.parse(await this.#floating(installation, host, "list", "--json"))[0].peers;
      return peer.healthy && peer.role === role;
    };
    await waitFor(hasRole, { signal, timeoutMs: 60_000, what: `the peer of the ${host} host to be ${role}` });
  }

  moveToSecond(): void {
    this.namespaces.second.ip(`address add ${floatingAddress}/32 dev eth0`);
    this.namespaces.first.ip(`address del ${floatingAddress}/32 dev eth0`);
    this.#sendTo("second");
  }

  /** The first host keeps the address, and the second routes the client's packets to it. Replies go straight to the client. */
  routeThroughSecond(): void {
    const { second } = this.namespaces;
    const noRedirects = ["all", "eth0"].map((device) => `net.ipv4.conf.${device}.send_redirects=0`);
    second.exec("sysctl", "-qw", "net.ipv4.ip_forward=1", ...noRedirects);
    second.ip(`route add ${floatingAddress} via ${own.first}`);
    this.#sendTo("second");
  }

  disconnect(host: Host): void {
    this.namespaces[host].unplug();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#topology[Symbol.asyncDispose]();
  }

  #sendTo(host: Host): void {
    const linkAddress = this.namespaces[host].exec("cat", "/sys/class/net/eth0/address").trim();
    this.namespaces.client.ip(`neighbour replace ${floatingAddress} lladdr ${linkAddress} dev eth0 nud permanent`);
  }

  #directory({ directory }: Installation, host: Host): string {
    return join(directory, `${this.path.name}-${host}`);
  }

  async #floating(installation: Installation, host: Host, ...args: readonly string[]): Promise<string> {
    const floating = [installation.baton, "floating", ...args, "--directory", this.#directory(installation, host)];
    const command = ["netns", "exec", this.namespaces[host].name, ...floating];
    return (await promisify(execFile)("ip", command, { env: installation.env })).stdout;
  }
}
