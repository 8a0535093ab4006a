/** The kit for test networks: hosts in namespaces, their cables and their processes. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { killAllIn } from "../../services/lab/process.ts";
import { Namespace } from "../system/kernel/namespace.ts";

/** A new namespace inherits the IPv4 settings of the machine, so each host sets these. */
export const knownSysctls: string =
  "sysctl -qw net.ipv6.conf.default.accept_dad=0 net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.default.rp_filter=0 net.ipv4.ip_forward=0";

/** Its disposal ends every process in its hosts, and removes the hosts and the directory. */
export class Topology implements AsyncDisposable {
  readonly directory: string;
  readonly #label: string;
  readonly #hosts: Host[] = [];

  constructor(label: string) {
    this.#label = label;
    this.directory = mkdtempSync(join(tmpdir(), "baton-topology-"));
  }

  host(name: string): Host {
    const host = new Host(`${this.#label}-${name}`, this.directory);
    this.#hosts.push(host);
    host.sh(knownSysctls);
    return host;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    using removal = new DisposableStack();
    removal.defer(() => rmSync(this.directory, { recursive: true, force: true }));
    const names = this.#hosts.splice(0).map((host) => removal.use(host).name);
    await killAllIn(names, new AbortController().signal);
  }
}

/** A bridge in one host. */
export interface Switch {
  readonly host: Host;
  readonly bridge: string;
}

export class Host extends Namespace {
  readonly #directory: string;
  readonly #processes = new Map<string, ChildProcess>();
  #cable: (Switch & { readonly port: string }) | undefined;

  constructor(label: string, directory: string) {
    super(label);
    this.#directory = directory;
  }

  /** The words before a command that runs in this host. */
  get inside(): string[] {
    return ["ip", "netns", "exec", this.name];
  }

  sh(script: string): string {
    return this.exec("sh", "-ec", script);
  }

  /** Makes a LAN whose switch is a bridge in this host. Like a real switch, it does not filter. */
  lan(bridge: string): Switch {
    this.sh(`ip link add ${bridge} up type bridge mcast_snooping 0
      sysctl -qew net.bridge.bridge-nf-call-iptables=0 net.bridge.bridge-nf-call-ip6tables=0`);
    return { host: this, bridge };
  }

  /** Gives this host the device eth0, without an address. `port` names the cable's other end. */
  join(lan: Switch, port: string): void {
    lan.host.ip(`link add ${port} up master ${lan.bridge} type veth peer name eth0 netns ${this.name}`);
    this.ip("link set eth0 up");
    this.#cable = { ...lan, port };
  }

  /** The host keeps its carrier, so it does not notice. */
  unplug(): void {
    this.#setPort(() => "nomaster");
  }

  plugIn(): void {
    this.#setPort((bridge) => `master ${bridge}`);
  }

  /** `name` must be unique in the topology, because it also names the log. */
  start(name: string, command: readonly string[], env: NodeJS.ProcessEnv = process.env): ChildProcess {
    const log = openSync(this.#logFile(name), "a");
    const child = spawn("ip", ["netns", "exec", this.name, ...command], { env, stdio: ["ignore", log, log] });
    closeSync(log);
    this.#processes.set(name, child);
    return child;
  }

  signal(name: string, signal: NodeJS.Signals): void {
    this.#processes.get(name)?.kill(signal);
  }

  /** Waits for the end of the process. */
  async kill(name: string, signal: NodeJS.Signals): Promise<void> {
    const child = this.#processes.get(name);
    this.#processes.delete(name);
    if (child?.exitCode !== null || child.signalCode !== null) return;
    child.kill(signal);
    await once(child, "exit");
  }

  log(name: string): string {
    return readFileSync(this.#logFile(name), "utf8");
  }

  #logFile(name: string): string {
    return join(this.#directory, `${name}.log`);
  }

  #setPort(setting: (bridge: string) => string): void {
    if (this.#cable === undefined) throw new Error(`${this.name} has joined no LAN`);
    const { host, port, bridge } = this.#cable;
    host.ip(`link set ${port} ${setting(bridge)}`);
  }
}
