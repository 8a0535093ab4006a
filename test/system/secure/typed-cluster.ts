/**
 * Empty hosts without systemd, for tests that type only what the documentation says.
 *
 * The hosts are c1, c2, … (10.77.0.41, …) for the control plane, gw1, … (10.77.0.1, …), vm-a, vm-b, … (10.77.0.11, …) and
 * client1. Each has its own host name and its own directory. The client reaches 203.0.113.0/24 through the gateways.
 */

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { appendFileSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { expect } from "vitest";
import { type CommandResult, runCommand, tryCommand } from "../../../services/lab/command.ts";
import { createLabDirectory, labDirectory, type OpenLab } from "../../../services/lab/directory.ts";
import { hostOf, powerCycle, removeLab } from "../../../services/lab/lab.ts";
import { buildNetwork } from "../../../services/lab/network.ts";
import { defaultOptions, type LabOptions } from "../../../services/lab/options.ts";
import { fabricAddress, planLab } from "../../../services/lab/plan.ts";
import { killAllIn } from "../../../services/lab/process.ts";
import { Client, startServer } from "../../../services/lab/traffic/driver.ts";
import { repositoryRoot } from "../../check/files.ts";
import { killed } from "../../support/killed.ts";
import { none } from "../../support/none.ts";

/** The longest wait for one command or one condition. */
export const waitMs = 120_000;
const retryMs = 1_000;
const shownLinesMax = 15;
/** Lines that come once for each shard, and the fields that all lines of a log share. */
const unimportant = /^.*"level":"info".*"shard":.*\n|"service":"\w+","name":"[^"]*","pid":\d+,/gm;
/** Of each kind, in a group of connections. */
const connections = 5;
/** RestartSec and RestartPreventExitStatus of the systemd units. */
const restartMs = 1_000;
const invalidConfigurationCode = 2;
const asUnderSystemd = ["sh", "-c", 'SYSTEMD_EXEC_PID=$$ exec "$@"', "sh"];

export interface Launch {
  /** Variables besides those of the test's process, such as PATH. */
  readonly env?: Readonly<Record<string, string>>;
  /** The checkout whose bin/baton runs; see test/support/checkout.ts. Default: this one. */
  readonly checkout?: string;
  /** A command that runs on the host, and then executes its further arguments. */
  readonly wrapper?: readonly string[];
}

export interface Typing extends Launch {
  /** A line for standard input. */
  readonly input?: string;
  /** Default: {@link waitMs}. */
  readonly timeoutMs?: number;
}

export interface TypedOptions extends Launch {
  /** Prefix of the namespaces: `baton-t-…`. */
  readonly name: string;
  /** Default: 1. */
  readonly controlHosts?: number;
  /** Default: 1. */
  readonly gateways?: number;
  /** Default: 2. */
  readonly instances?: number;
  /** With another edge than `gateways`, a router takes their place. */
  readonly edge?: LabOptions["edge"];
  readonly network?: Partial<Pick<LabOptions, "hosts" | "mtu">>;
  /** A service that ends by itself starts again, as under baton's systemd units. */
  readonly isSupervised?: boolean;
}

export interface Joined {
  readonly toStart: readonly string[];
}

export interface Initialized extends Joined {
  readonly joins: readonly { readonly name: string; readonly command: string }[];
}

interface Service {
  readonly command: string;
  readonly child: ChildProcess;
}

export class TypedCluster implements AsyncDisposable {
  readonly lab: OpenLab;
  /** Contains the directories of the hosts. A file directly in it outlasts every host. */
  readonly directory: string = mkdtempSync(join(tmpdir(), "baton-typed-"));
  /** For all later commands and services. A test changes it to upgrade the hosts. */
  defaults: Launch;
  /** Further variables for all later programs of a host. */
  readonly hostVariables: Map<string, Readonly<Record<string, string>>> = new Map();
  readonly #isSupervised: boolean;
  /** The processes that start again when they end. */
  readonly #supervised = new Set<ChildProcess>();
  /** By `host-service`. */
  readonly #services = new Map<string, Service>();
  readonly #traffic = new AsyncDisposableStack();
  readonly #serving = new Set<string>();
  #client: Client | undefined;

  private constructor({
    name,
    controlHosts = 1,
    gateways = 1,
    instances = 2,
    edge = "gateways",
    network,
    isSupervised = false,
    ...defaults
  }: TypedOptions) {
    const plan = planLab({
      ...defaultOptions,
      ...network,
      name,
      coordinators: controlHosts,
      gateways,
      instances,
      edge,
      nats: 0,
      trackers: 0,
    });
    const hosts = plan.hosts.map((host) => ({ ...host, name: host.name.replace("coordinator", "c") }));
    this.lab = { plan: { ...plan, hosts, services: [] }, directory: labDirectory(name) };
    this.defaults = defaults;
    this.#isSupervised = isSupervised;
  }

  static async create(options: TypedOptions): Promise<TypedCluster> {
    await removeLab(options.name, AbortSignal.timeout(waitMs));
    await using onFailure = new AsyncDisposableStack();
    const cluster = onFailure.use(new TypedCluster(options));
    createLabDirectory(cluster.lab.directory, cluster.lab.plan.options);
    await buildNetwork(cluster.lab.plan, cluster.lab.directory);
    onFailure.move();
    return cluster;
  }

  /** The host's `--directory`, or a path below it. */
  at(host: string, ...below: readonly string[]): string {
    return join(this.directory, host, ...below);
  }

  /** The host's address in the fabric. */
  address(host: string): string {
    return fabricAddress(hostOf(this.lab, host));
  }

  /** The words that run a program on the host. The program keeps the id of the process that they start. */
  inside(host: string, { env, wrapper = [] }: Launch = {}): readonly [string, ...string[]] {
    const socket = this.at(host, "run/coordinator.sock");
    const endpoint = existsSync(this.at(host, "coordinator.yaml")) && { BATON_ENDPOINT: `unix:${socket}` };
    const variables = Object.entries({
      HOME: this.at(host),
      ...endpoint,
      ...this.defaults.env,
      ...this.hostVariables.get(host),
      ...env,
    });
    return [
      ...(["ip", "netns", "exec", hostOf(this.lab, host).namespace] as const),
      ...["unshare", "--uts", "sh", "-c", 'hostname "$0" && exec "$@"', host],
      ...wrapper,
      ...["env", ...variables.map(([key, value]) => `${key}=${value}`)],
    ];
  }

  /** Types `baton ARGS`. On a host with a coordinator, the command uses that coordinator's socket. */
  async run(host: string, args: readonly string[], typing: Typing = {}): Promise<CommandResult> {
    const [program, ...prefix] = this.inside(host, typing);
    const pipe = typing.input === undefined ? [] : ["sh", "-c", 'echo "$0" | "$@"', typing.input];
    const words = [...prefix, ...pipe, this.#baton(typing), ...args];
    const result = await tryCommand(program, words, { timeoutMs: typing.timeoutMs ?? waitMs }).catch(
      (cause: unknown) => {
        throw new Error(`baton ${args.join(" ")} on ${host} has not ended\n${this.logEnds()}`, { cause });
      },
    );
    appendFileSync(this.lab.directory.log(`${host}-commands`), result.stderr);
    return result;
  }

  /** Types the command with `--json`, expects exit code 0, and returns the last line. */
  async done<T>(host: string, args: readonly string[], typing: Typing = {}): Promise<T> {
    return this.#resultOf(host, args, await this.run(host, [...args, "--json"], typing));
  }

  /** As `done`, but repeats the command while it fails, as a user does while services start. */
  async eventually<T>(host: string, args: readonly string[], typing: Typing = {}): Promise<T> {
    const endMs = performance.now() + waitMs;
    for (;;) {
      const result = await this.run(host, [...args, "--json"], typing);
      if (result.code === 0 || performance.now() > endMs) return this.#resultOf(host, args, result);
      await new Promise((resolve) => setTimeout(resolve, retryMs));
    }
  }

  /** Types `baton init 203.0.113.0/24 ARGS`, and starts what it prints. */
  async init(host: string, args: readonly string[] = [], typing: Typing = {}): Promise<Initialized> {
    const own = ["--address", this.address(host), "--directory", this.at(host)];
    const first = await this.done<Initialized>(host, ["init", "203.0.113.0/24", ...args, ...own], typing);
    this.start(host, first, typing);
    return first;
  }

  /** Types the line that `init` or `nodes add` has printed, and starts what it prints. */
  async join<T extends Joined = Joined>(host: string, command: string, typing: Typing = {}): Promise<T> {
    const [, ...args] = command.split(" ");
    const joined = await this.eventually<T>(host, [...args, "--directory", this.at(host)], typing);
    this.start(host, joined, typing);
    return joined;
  }

  /** Types `baton nodes add HOST --role ROLE` on `control`, and the line that it prints on `host`. */
  async add<T extends Joined = Joined>(control: string, host: string, role: string, typing: Typing = {}): Promise<T> {
    const { command } = await this.eventually<{ command: string }>(
      control,
      ["nodes", "add", host, "--role", role],
      typing,
    );
    return await this.join<T>(host, command, typing);
  }

  /** Starts each command as a service, which is called `nats`, `coordinator`, `tracker`, `gateway` or `agent`. */
  start(host: string, { toStart }: Joined, launch: Launch = {}): void {
    for (const command of toStart) {
      const [first = "", ...args] = command.split(" ");
      const service = basename(first) === "nats-server" ? "nats" : (args[0] ?? first);
      if (this.isRunning(host, service)) throw new Error(`the ${service} of ${host} runs already`);
      const [program, ...prefix] = this.inside(host, launch);
      const words = [
        ...prefix,
        ...(this.#isSupervised ? asUnderSystemd : []),
        first === "baton" ? this.#baton(launch) : first,
        ...args,
      ];
      // Linux shares the processors among sessions. In one session, all hosts together would get the time of one service.
      const child = spawn("setpriv", ["--pdeathsig", "KILL", program, ...words], {
        stdio: ["ignore", "pipe", "pipe"],
        detached: true,
      });
      const log = this.lab.directory.log(`${host}-${service}`);
      for (const stream of [child.stdout, child.stderr])
        stream.on("data", (text: Buffer) => existsSync(log) && appendFileSync(log, text));
      appendFileSync(log, "");
      this.#services.set(`${host}-${service}`, { command, child });
      if (this.#isSupervised) this.#supervise(child, () => this.start(host, { toStart: [command] }, launch));
    }
  }

  #supervise(child: ChildProcess, startAgain: () => void): void {
    this.#supervised.add(child);
    child.once("exit", (code) => {
      if (code !== invalidConfigurationCode)
        setTimeout(() => this.#supervised.delete(child) && startAgain(), restartMs);
    });
  }

  isRunning(host: string, service: string): boolean {
    const child = this.#services.get(`${host}-${service}`)?.child;
    return child !== undefined && isAlive(child);
  }

  /** The process of the service's latest run. */
  process(host: string, service: string): ChildProcess {
    return this.#service(host, service).child;
  }

  /** The processes of all running services. */
  processes(): readonly ChildProcess[] {
    return [...this.#services.values()].map(({ child }) => child).filter(isAlive);
  }

  /** Sends SIGTERM, and waits until the service has ended. */
  async stop(host: string, service: string): Promise<void> {
    const { child } = this.#service(host, service);
    this.#supervised.delete(child);
    if (!isAlive(child)) return;
    const exited = once(child, "exit", { signal: AbortSignal.timeout(waitMs) });
    child.kill("SIGTERM");
    await exited;
  }

  /** Signals all services of the host. */
  signal(host: string, signal: NodeJS.Signals): void {
    for (const [key, { child }] of this.#services) if (key.startsWith(`${host}-`)) child.kill(signal);
  }

  async kill(host: string, service: string): Promise<void> {
    await killed(this.#service(host, service).child);
  }

  /** Stops the service if it runs, and starts its command again. */
  async restart(host: string, service: string, launch: Launch = {}): Promise<void> {
    await this.stop(host, service);
    this.start(host, { toStart: [this.#service(host, service).command] }, launch);
  }

  /** The host leaves the network without a last packet. Its processes end, and its files stay. */
  async powerOff(host: string): Promise<void> {
    const { cables, namespace } = hostOf(this.lab, host);
    for (const [key, { child }] of this.#services) if (key.startsWith(`${host}-`)) this.#supervised.delete(child);
    for (const { port } of cables)
      await runCommand("ip", ["-n", this.lab.plan.fabricNamespace, "link", "set", port, "down"]);
    await killAllIn([namespace], AbortSignal.timeout(waitMs));
    for (const [key, { child }] of this.#services) if (key.startsWith(`${host}-`)) await killed(child);
    this.#serving.delete(host);
  }

  /** The host comes up with its addresses, its files and a new kernel state. `restart` starts its services. */
  async powerOn(host: string): Promise<void> {
    await powerCycle(this.lab, hostOf(this.lab, host), AbortSignal.timeout(waitMs));
  }

  /** Powers the host off, and removes its files. */
  async destroy(host: string): Promise<void> {
    await this.powerOff(host);
    rmSync(this.at(host), { recursive: true, force: true });
  }

  /** Destroys the host, and brings up an empty one with the same name and addresses. */
  async replace(host: string): Promise<void> {
    await this.destroy(host);
    await this.powerOn(host);
  }

  /** Starts the test server at each instance that has none. */
  async serve(): Promise<void> {
    for (const { name, role } of this.lab.plan.hosts) {
      if (role !== "instance" || this.#serving.has(name)) continue;
      this.#traffic.use(await startServer(this.inside(name), name));
      this.#serving.add(name);
    }
  }

  /** Opens connections from client1 to a public address. Both ends check every byte. */
  async connect(group: string, to: string): Promise<void> {
    await this.serve();
    await this.client.open({ group, kind: "push", to, count: connections, intervalMs: 200 });
    await this.client.open({ group, kind: "echo", to, count: connections });
  }

  get client(): Client {
    this.#client ??= this.#traffic.use(new Client(this.inside("client1")));
    return this.#client;
  }

  /** Every connection of the group is open, and the instance `server` has answered on it now. */
  async expectAlive(group: string, server: string): Promise<void> {
    const kinds = await this.client.ping(group);
    expect(kinds.length).toBeGreaterThan(0);
    for (const { kind, count, states, servers, failures } of kinds)
      expect({ states, servers, failures }, `${kind} connections of ${group}\n${this.logEnds()}`).toEqual({
        states: { open: count },
        servers: { [server]: count },
        failures: none,
      });
  }

  /** What the service has written in all its runs. The service `commands` is the standard error of typed commands. */
  log(host: string, service: string): string {
    const file = this.lab.directory.log(`${host}-${service}`);
    return existsSync(file) ? readFileSync(file, "utf8") : "";
  }

  /** All logs, by `host-service`. */
  logs(): ReadonlyMap<string, string> {
    const folder = dirname(this.lab.directory.log("any"));
    return new Map(
      readdirSync(folder).map((file) => [basename(file, ".log"), readFileSync(join(folder, file), "utf8")]),
    );
  }

  /** The end of every log, for the message of a failure. */
  logEnds(): string {
    const end = (text: string): string =>
      text.replace(unimportant, "").trimEnd().split("\n").slice(-shownLinesMax).join("\n");
    // A coordinator writes this file if it has started nats-server itself.
    const restarted = this.lab.plan.hosts.flatMap(({ name }) => {
      const file = this.at(name, "run/nats-server.log");
      return existsSync(file) ? [[`${name}-nats, restarted`, readFileSync(file, "utf8")] as const] : [];
    });
    return [...this.logs(), ...restarted]
      .flatMap(([name, text]) => (text === "" ? [] : `--- ${name}\n${end(text)}`))
      .join("\n");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#supervised.clear();
    await this.#traffic.disposeAsync();
    for (const { child } of this.#services.values()) await killed(child);
    await removeLab(this.lab.plan.options.name, AbortSignal.timeout(waitMs));
    rmSync(this.directory, { recursive: true, force: true });
  }

  #baton({ checkout }: Launch): string {
    return join(checkout ?? this.defaults.checkout ?? repositoryRoot, "bin/baton");
  }

  #service(host: string, service: string): Service {
    const found = this.#services.get(`${host}-${service}`);
    if (found === undefined) throw new Error(`${host} has never started a service called ${service}`);
    return found;
  }

  #resultOf<T>(host: string, args: readonly string[], { code, stdout, stderr }: CommandResult): T {
    if (code === 0) return JSON.parse(stdout.trim().split("\n").at(-1) ?? "") as T;
    const command = `baton ${args.slice(0, 2).join(" ")}`;
    throw new Error(`${command} on ${host} ended with code ${code}: ${stdout}${stderr}\n${this.logEnds()}`);
  }
}

function isAlive(child: ChildProcess): boolean {
  return child.exitCode === null && child.signalCode === null;
}
