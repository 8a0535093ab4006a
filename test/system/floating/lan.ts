/**
 * A LAN in namespaces: hosts with baton's agent for floating addresses, the client `near`, and a router with the client `far`
 * behind it. The hosts have a strict reverse-path filter.
 */
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Client, startServer } from "../../../services/lab/traffic/driver.ts";
import { repositoryRoot } from "../../check/files.ts";
import { Namespace } from "../kernel/namespace.ts";
import { until } from "../lab-fixture.ts";

export const withinMs = 60_000;
const baton = join(repositoryRoot, "bin/baton");

export interface Outcome {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

export interface ListedAddress {
  readonly holdsHere: boolean;
  readonly holders: readonly string[];
  readonly connectionsHere: number;
  readonly peers: readonly { address: string; role: string; healthy: boolean; found?: string; next?: string }[];
}

export class Lan implements AsyncDisposable {
  readonly address: string;
  readonly hosts: readonly string[];
  readonly #family: 4 | 6;
  readonly #cleanUp = new AsyncDisposableStack();
  readonly #namespaces = new Map<string, Namespace>();
  readonly #processes = new Map<string, ChildProcess>();
  readonly #directory = mkdtempSync(join(tmpdir(), "baton-floating-"));

  constructor(family: 4 | 6, hosts: readonly string[] = ["lb1", "lb2"]) {
    this.#family = family;
    this.hosts = hosts;
    this.address = this.at(1, 100);
    this.#cleanUp.defer(() => rmSync(this.#directory, { recursive: true, force: true }));
    for (const name of ["switch", "router", "near", "far", ...hosts]) this.add(name);
    this.#cleanUp.defer(async () => {
      for (const name of [...this.#processes.keys()]) await this.kill(name, "SIGTERM");
    });
    this.sh("switch", "ip link add br0 type bridge mcast_snooping 0; ip link set br0 up");
    for (const name of ["router", "near", ...hosts]) {
      this.wire("switch", `to-${name}`, name, this.own(name), name === "router" ? undefined : this.own("router"));
      this.sh("switch", `ip link set to-${name} master br0`);
    }
    this.behind("router", "far", 2);
    for (const host of hosts) this.sh(host, "sysctl -qw net.ipv4.conf.all.rp_filter=1");
  }

  at(network: number, host: number): string {
    return this.#family === 4 ? `10.0.${network}.${host}` : `2001:db8:${network}::${host}`;
  }

  own(name: string): string {
    return this.at(1, { router: 1, near: 50 }[name] ?? 11 + this.hosts.indexOf(name));
  }

  get prefixLength(): number {
    return this.#family === 4 ? 24 : 64;
  }

  add(name: string): void {
    this.#namespaces.set(name, this.#cleanUp.use(new Namespace(`float-${name}`)));
    this.sh(name, "sysctl -qw net.ipv6.conf.default.accept_dad=0");
  }

  /** Gives `name` the device eth0, whose other end is `device` at `other`. */
  wire(other: string, device: string, name: string, address: string, gateway?: string): void {
    const namespace = this.#namespace(name).name;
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
    return this.#namespace(name).exec("sh", "-ec", script);
  }

  inside(name: string): string[] {
    return ["ip", "netns", "exec", this.#namespace(name).name];
  }

  directory(host: string): string {
    return join(this.#directory, host);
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

  /** Sets baton up on every host, and waits until all peers answer. */
  async install(): Promise<void> {
    await Promise.all(
      this.hosts.map(async (host) => {
        const peers = this.hosts.filter((other) => other !== host).map((other) => this.own(other));
        const { code, stderr } = await this.floating(host, "add", this.address, "--peer", peers.join(","));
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

  startAgent(host: string): void {
    const config = join(this.directory(host), "agent.yaml");
    this.start(`agent-${host}`, host, "env", "BATON_ADMIN_LISTEN=127.0.0.1:9400", baton, "agent", "--config", config);
  }

  /** An ordinary configuration. The track script fails while the file {@link sickFile} exists. */
  configureKeepalived(host: string, priority: number, more = ""): void {
    const text = `global_defs {
  script_user root
}
vrrp_script healthy {
  script "/usr/bin/test ! -e ${this.sickFile(host)}"
  interval 1
  timeout 10
}
vrrp_instance pair {
  interface eth0
  virtual_router_id 51
  priority ${priority}
  advert_int 1
  ${more}
  virtual_ipaddress {
    ${this.address}/${this.prefixLength}
  }
  track_script {
    healthy
  }
}
`;
    writeFileSync(join(this.#directory, `${host}.conf`), text);
  }

  startKeepalived(host: string, priority: number, more = ""): void {
    this.configureKeepalived(host, priority, more);
    const base = join(this.#directory, host);
    const files = ["-f", `${base}.conf`, "-p", `${base}.pid`, "-r", `${base}.vrrp`];
    this.start(`keepalived-${host}`, host, "keepalived", "-nlP", ...files);
  }

  sickFile(host: string): string {
    return join(this.#directory, `${host}.sick`);
  }

  start(name: string, host: string, ...command: string[]): void {
    const [program = "", ...args] = [...this.inside(host), ...command];
    const log = openSync(join(this.#directory, `${name}.log`), "a");
    this.#processes.set(name, spawn(program, args, { stdio: ["ignore", log, log] }));
  }

  signal(name: string, signal: NodeJS.Signals): void {
    this.#processes.get(name)?.kill(signal);
  }

  async kill(name: string, signal: NodeJS.Signals): Promise<void> {
    const child = this.#processes.get(name);
    this.#processes.delete(name);
    if (child?.exitCode !== null || child.signalCode !== null) return;
    child.kill(signal);
    await once(child, "exit");
  }

  log(name: string): string {
    return readFileSync(join(this.#directory, `${name}.log`), "utf8");
  }

  holds(host: string): boolean {
    return this.sh(host, `ip route get ${this.address} || true`).startsWith("local");
  }

  async untilHeldBy(holder: string): Promise<void> {
    await until(`${holder} to hold the address`, withinMs, () =>
      this.hosts.every((host) => this.holds(host) === (host === holder)),
    );
  }

  /** Moves the address as an operator would with `ip`. `deaf`: neighbours that miss the announcement. */
  move(to: string, deaf: readonly string[] = []): void {
    const address = `${this.address}/${this.#family === 4 ? 32 : 128} dev eth0`;
    // A real neighbour would correct its entry when the new holder asks for it. These entries are permanent.
    for (const name of deaf) this.sh(to, `ping -qc1 -I ${this.own(to)} ${this.own(name)}`);
    const others = this.hosts.filter((host) => host !== to && this.holds(host));
    if (!this.holds(to)) this.sh(to, `ip address add ${address}`);
    for (const host of others) this.sh(host, `ip address del ${address}`);
    for (const name of ["near", "router", ...this.hosts]) if (!deaf.includes(name)) this.point(name, to);
  }

  /** Sets a neighbour's entry for the address, as an announcement does. */
  point(neighbour: string, host: string): void {
    const linkAddress = this.sh(host, "cat /sys/class/net/eth0/address").trim();
    this.sh(neighbour, `ip neighbour replace ${this.address} lladdr ${linkAddress} dev eth0 nud permanent`);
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

  client(name: string): Client {
    return this.#cleanUp.use(new Client(this.inside(name)));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#cleanUp.disposeAsync();
  }

  #namespace(name: string): Namespace {
    const namespace = this.#namespaces.get(name);
    if (namespace === undefined) throw new Error(`no namespace ${name}`);
    return namespace;
  }
}
