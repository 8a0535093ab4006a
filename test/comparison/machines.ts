/** The namespaces of one pair, their cables and their processes. */
import { existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { tryCommand } from "../../services/lab/command.ts";
import { namespaceDirectory, removeNamespaces } from "../../services/lab/network.ts";
import {
  killAllIn,
  launch,
  type ProcessIdentity,
  signalGroup,
  signalProcess,
  stateOf,
} from "../../services/lab/process.ts";
import { sleep, waitFor } from "../../src/runtime/retry.ts";
import { knownSysctls } from "../support/topology.ts";
import { type Host, type Layout, networks, numbers } from "./layout.ts";
import type { Machine } from "./trait.ts";

type Role = "server" | "keepalived" | "agent" | "drain";
type Network = keyof typeof networks;
const withinMs = 90_000;
const never = new AbortController().signal;
const batch = (options: string, lines: readonly string[]): string =>
  `ip ${options} -batch - <<END\n${lines.join("\n")}\nEND`;
let pairCount = 0;

async function shell(prefix: readonly string[], script: string): Promise<string> {
  const { code, stdout, stderr } = await tryCommand("env", [...prefix, "sh", "-ec", script], { timeoutMs: withinMs });
  if (code !== 0) throw new Error(`${script}: ${`${stderr}${stdout}`.trim().slice(0, 600)}`);
  return stdout;
}

export class Machines implements AsyncDisposable {
  readonly #prefix = `baton-t-compare-${process.pid}-${++pairCount}`;
  readonly #layout: Layout;
  readonly #directory: string;
  readonly #signal: AbortSignal;
  readonly #made = new Set<Machine>();
  readonly #processes: { machine: Machine; role: Role; identity: ProcessIdentity }[] = [];

  constructor(layout: Layout, directory: string, signal: AbortSignal) {
    this.#layout = layout;
    this.#directory = directory;
    this.#signal = signal;
  }

  namespace(machine: Machine): string {
    return `${this.#prefix}-${machine}`;
  }

  file(machine: Machine, name: string): string {
    return join(this.#directory, machine, name);
  }

  sh(machine: Machine, script: string): Promise<string> {
    return shell(["nsenter", this.#netOption(machine)], script);
  }

  async until(what: string, condition: () => unknown, timeoutMs = withinMs): Promise<void> {
    await waitFor(condition, { what, timeoutMs, intervalMs: 100, signal: this.#signal });
  }

  /** For events that have a duration. */
  pass(ms: number): Promise<void> {
    return sleep(ms, this.#signal);
  }

  /** Builds everything except the two hosts. */
  async build(): Promise<void> {
    const { at } = this.#layout;
    const bridges = ["outer", "far", "inner"].map((name) => `link add name ${name} up type bridge mcast_snooping 0`);
    const script = [
      this.#create("switch", bridges),
      this.#plugged("router", "router", ["outer", "far"]),
      `nsenter ${this.#netOption("router")} sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1`,
      this.#plugged("far", "neighbour", ["far"], at("far", "router")),
      this.#plugged("near", "neighbour", ["outer"], at("outer", "router")),
      this.#plugged("back", "neighbour", ["inner"], at("inner", "floating")),
    ];
    await shell([], script.join("\n"));
  }

  /** The host gets a new kernel state, and the same link-layer addresses as before. The switch does not connect it yet. */
  async powerOn(host: Host, hasContainer: boolean): Promise<void> {
    const { at, prefixLength } = this.#layout;
    if (this.#made.has(host)) {
      await this.sh("switch", `ip link del ${host}-outer; ip link del ${host}-inner`);
      await removeNamespaces(this.#existing([host, `in-${host}`]));
    }
    const script = [this.#plugged(host, host, ["outer", "inner"], at("outer", "router"))];
    if (hasContainer)
      script.push(
        this.#create(`in-${host}`, [
          `link add eth0 up type veth peer name docker0 netns ${this.namespace(host)}`,
          `address add ${at("container", "neighbour")}/${prefixLength} dev eth0`,
          `route add default via ${at("container", "router")}`,
        ]),
        batch(`-n ${this.namespace(host)}`, [
          "link set docker0 up",
          `address add ${at("container", "router")}/${prefixLength} dev docker0`,
        ]),
      );
    await shell([], script.join("\n"));
  }

  /** The host's links stay up in both states. */
  async connect(host: Host, isConnected: boolean): Promise<void> {
    const lines = ["outer", "inner"].map(
      (network) => `link set ${host}-${network} ${isConnected ? `master ${network}` : "nomaster"}`,
    );
    await this.sh("switch", batch("", lines));
  }

  async powerOff(host: Host): Promise<void> {
    await this.connect(host, false);
    await killAllIn(this.#existing([host, `in-${host}`]), never);
  }

  /** As in a snapshot of a virtual machine, except that the kernel's timers continue. */
  async pause(host: Host, meanwhile: () => Promise<unknown>): Promise<void> {
    this.signal(host, "keepalived", "SIGSTOP");
    await this.connect(host, false);
    for (const role of ["server", "agent"] as const) this.signal(host, role, "SIGSTOP");
    await meanwhile();
    await this.connect(host, true);
    for (const role of ["server", "agent"] as const) this.signal(host, role, "SIGCONT");
    // A backup that has missed the adverts would take the address for a moment, or not, by chance.
    await this.pass(1_000);
    this.signal(host, "keepalived", "SIGCONT");
  }

  start(machine: Machine, role: Role, command: string): ProcessIdentity {
    const identity = launch({
      namespace: this.namespace(machine),
      command: ["sh", "-c", `exec ${command}`],
      env: process.env,
      logFile: this.file(machine, `${role}.log`),
      processFile: this.file(machine, `${role}.json`),
    });
    this.#processes.push({ machine, role, identity });
    return identity;
  }

  signal(host: Host, role: Role, signal: NodeJS.Signals): void {
    for (const identity of this.running(host, role)) signalGroup(identity, signal);
  }

  async stop(host: Host, role: Role, signal: NodeJS.Signals = "SIGTERM"): Promise<void> {
    for (const identity of this.running(host, role)) signalProcess(identity, signal);
    this.signal(host, role, "SIGCONT");
    await this.until(`the end of ${role} at ${host}`, () => this.running(host, role).length === 0);
  }

  running(host: Host, role: Role): readonly ProcessIdentity[] {
    return this.#processes
      .filter((entry) => entry.role === role && [host, `in-${host}`].includes(entry.machine))
      .map(({ identity }) => identity)
      .filter((identity) => stateOf(identity) !== "gone");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const namespaces = this.#existing([...this.#made]);
    try {
      await killAllIn(namespaces, never);
    } finally {
      await shell(
        [],
        batch(
          "",
          namespaces.map((name) => `netns del ${name}`),
        ),
      );
    }
  }

  #existing(machines: readonly Machine[]): readonly string[] {
    return machines
      .map((machine) => this.namespace(machine))
      .filter((name) => existsSync(join(namespaceDirectory, name)));
  }

  #netOption(machine: Machine): string {
    return `--net=${join(namespaceDirectory, this.namespace(machine))}`;
  }

  #create(machine: Machine, lines: readonly string[]): string {
    this.#made.add(machine);
    mkdirSync(this.file(machine, ""), { recursive: true });
    const inside = `nsenter ${this.#netOption(machine)}`;
    return `ip netns add ${this.namespace(machine)}\n${inside} ${knownSysctls}\n${inside} ${batch("", ["link set lo up", ...lines])}`;
  }

  #plugged(machine: Machine, who: keyof typeof numbers, cables: readonly Network[], gateway?: string): string {
    const { at, prefixLength } = this.#layout;
    const lines = cables.flatMap((network, index) => [
      `link add eth${index} up address 02:00:00:00:${networks[network]}:${numbers[who]} type veth peer name ${machine}-${network} netns ${this.namespace("switch")}`,
      `address add ${at(network, who)}/${prefixLength} dev eth${index}`,
    ]);
    if (gateway !== undefined) lines.push(`route add default via ${gateway}`);
    const isHost = who === "a" || who === "b";
    const switchPorts = cables.map(
      (network) => `link set ${machine}-${network} up ${isHost ? "" : `master ${network}`}`,
    );
    return `${this.#create(machine, lines)}\nnsenter ${this.#netOption("switch")} ${batch("", switchPorts)}`;
  }
}
