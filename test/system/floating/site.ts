/** Hosts with baton's agent for floating addresses, in namespaces. A subclass builds their network. */

import { execFile } from "node:child_process";
import { join } from "node:path";
import { Client, startServer } from "../../../services/lab/traffic/driver.ts";
import { repositoryRoot } from "../../check/files.ts";
import { type Host, Topology } from "../../support/topology.ts";
import { until } from "../lab-fixture.ts";

export const withinMs = 60_000;
export const baton = join(repositoryRoot, "bin/baton");
let sites = 0;

export interface Outcome {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

export interface ListedAddress {
  readonly holdsHere: boolean;
  readonly holders: readonly string[];
  readonly connectionsHere: number;
  readonly letGo: readonly { cause: string; count: number }[];
  readonly peers: readonly { address: string; role: string; healthy: boolean; found?: string; next?: string }[];
}

export abstract class Site implements AsyncDisposable {
  readonly address: string;
  readonly hosts: readonly string[];
  readonly family: 4 | 6;
  readonly #cleanUp = new AsyncDisposableStack();
  /** Several sites may exist in one process. */
  readonly #topology = this.#cleanUp.use(new Topology(`float${sites++}`));
  readonly #machines = new Map<string, Host>();
  /** The host of each process, by the process's name. */
  readonly #processes = new Map<string, Host>();

  /** @param others the namespaces besides the hosts */
  constructor(family: 4 | 6, hosts: readonly string[], others: readonly string[]) {
    this.family = family;
    this.hosts = hosts;
    this.address = this.at(1, 100);
    for (const name of [...others, ...hosts]) this.add(name);
    this.#cleanUp.defer(async () => {
      for (const name of [...this.#processes.keys()]) await this.kill(name, "SIGTERM");
    });
  }

  at(network: number, host: number): string {
    return this.family === 4 ? `10.0.${network}.${host}` : `2001:db8:${network}::${host}`;
  }

  /** The address by which the peers know a host. */
  abstract own(name: string): string;

  get prefixLength(): number {
    return this.family === 4 ? 24 : 64;
  }

  add(name: string): void {
    this.#machines.set(name, this.#topology.host(name));
  }

  /** Gives `name` the device eth0, whose other end is `device` at `other`. */
  wire(other: string, device: string, name: string, address: string, gateway?: string): void {
    const namespace = this.machine(name).name;
    this.sh(other, `ip link add ${device} type veth peer name eth0 netns ${namespace}; ip link set ${device} up`);
    this.sh(name, `ip address add ${address}/${this.prefixLength} dev eth0; ip link set eth0 up`);
    if (gateway !== undefined) this.sh(name, `ip route add default via ${gateway}`);
  }

  /** Connects `name` by a network of its own to `router`, which forwards. */
  behind(router: string, name: string, network: number): void {
    this.wire(router, "eth1", name, this.at(network, 2), this.at(network, 1));
    this.sh(router, `ip address add ${this.at(network, 1)}/${this.prefixLength} dev eth1`);
    this.sh(router, "sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1");
  }

  sh(name: string, script: string): string {
    return this.machine(name).sh(script);
  }

  namespaceOf(name: string): string {
    return this.machine(name).name;
  }

  inside(name: string): string[] {
    return this.machine(name).inside;
  }

  directory(host: string): string {
    return join(this.#topology.directory, host);
  }

  run(host: string, ...command: string[]): Promise<Outcome> {
    const [program = "", ...args] = [...this.inside(host), ...command];
    return new Promise((resolve) =>
      execFile(program, args, { timeout: withinMs }, (error, stdout, stderr) =>
        resolve({ code: error === null ? 0 : Number(error.code ?? -1), stdout, stderr }),
      ),
    );
  }

  baton(host: string, ...args: string[]): Promise<Outcome> {
    return this.run(host, baton, ...args);
  }

  floating(host: string, ...args: string[]): Promise<Outcome> {
    return this.baton(host, "floating", ...args, "--directory", this.directory(host));
  }

  async listed(host: string): Promise<ListedAddress> {
    return JSON.parse((await this.floating(host, "list", "--json")).stdout)[0];
  }

  /** Sets baton up on every host, and waits until all peers answer. `options`: of `baton floating add`. */
  async install(...options: string[]): Promise<void> {
    await Promise.all(
      this.hosts.map(async (host) => {
        const peers = this.hosts.filter((other) => other !== host).map((other) => this.own(other));
        const { code, stderr } = await this.floating(host, "add", this.address, "--peer", peers.join(","), ...options);
        if (code !== 0) throw new Error(stderr);
        this.startAgent(host);
      }),
    );
    for (const host of this.hosts) await this.untilHealthy(host);
  }

  async untilHealthy(host: string): Promise<void> {
    const isHealthy = async () => (await this.listed(host)).peers.every(({ healthy }) => healthy);
    await until(`the peers of ${host}`, withinMs, isHealthy).catch(async (error: Error) => {
      throw new Error(`${error.message}: ${JSON.stringify(await this.listed(host))}\n${this.log(`agent-${host}`)}`);
    });
  }

  startAgent(host: string, program: string = baton): void {
    const config = join(this.directory(host), "agent.yaml");
    this.start(`agent-${host}`, host, "env", "BATON_ADMIN_LISTEN=127.0.0.1:9400", program, "agent", "--config", config);
  }

  start(name: string, host: string, ...command: string[]): void {
    this.machine(host).start(name, command);
    this.#processes.set(name, this.machine(host));
  }

  signal(name: string, signal: NodeJS.Signals): void {
    this.#processes.get(name)?.signal(name, signal);
  }

  async kill(name: string, signal: NodeJS.Signals): Promise<void> {
    await this.#processes.get(name)?.kill(name, signal);
  }

  log(name: string): string {
    const host = this.#processes.get(name);
    if (host === undefined) throw new Error(`no process ${name} was started`);
    return host.log(name);
  }

  holds(host: string): boolean {
    return this.sh(host, `ip route get ${this.address} || true`).startsWith("local");
  }

  async untilHeldBy(holder: string): Promise<void> {
    await until(`${holder} to hold the address`, withinMs, () =>
      this.hosts.every((host) => this.holds(host) === (host === holder)),
    );
  }

  /** A stateful firewall that drops by default. */
  firewall(host: string): void {
    const input = "ct state invalid drop; ct state established,related accept; iif lo accept";
    const open = "meta l4proto { icmp, icmpv6, vrrp } accept; th dport { 7000-7003, 8080, 9400 } accept";
    const chain = (hook: string, rules: string) =>
      `chain ${hook} { type filter hook ${hook} priority 0; policy drop; ${rules} }`;
    this.sh(host, `nft 'table inet firewall { ${chain("input", `${input}; ${open};`)}; ${chain("forward", "")}; }'`);
  }

  /** `bound`: the server listens at the floating address only. */
  async serve(host: string, { bound = false, name = host } = {}): Promise<void> {
    if (bound) this.sh(host, "sysctl -qw net.ipv4.ip_nonlocal_bind=1 net.ipv6.ip_nonlocal_bind=1");
    this.#cleanUp.use(await startServer(this.inside(host), name, bound ? this.address : undefined));
  }

  /** The host's NAT passes the ports 7000 to 7003 to a server in a namespace behind it, as Docker does. */
  async serveInContainer(host: string): Promise<void> {
    await this.serve(this.addContainer(host), { name: host });
  }

  /** Returns the name of the namespace to which the host passes these ports. */
  addContainer(host: string): string {
    this.add(`in-${host}`);
    this.behind(host, `in-${host}`, 9);
    const published = `fib daddr type local th dport 7000-7003 dnat to ${this.at(9, 2)}`;
    const chain = `chain c { type nat hook prerouting priority dstnat; ${published}; }`;
    this.sh(host, `nft 'table ${this.family === 4 ? "ip" : "ip6"} nat { ${chain}; }'`);
    return `in-${host}`;
  }

  client(name: string): Client {
    return this.#cleanUp.use(new Client(this.inside(name)));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#cleanUp.disposeAsync();
  }

  machine(name: string): Host {
    const host = this.#machines.get(name);
    if (host === undefined) throw new Error(`no namespace ${name}`);
    return host;
  }
}
