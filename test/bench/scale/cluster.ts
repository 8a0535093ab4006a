/** Real coordinators, trackers and NATS servers on loopback, with simulated nodes. */
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, mkdirSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { KvBucket } from "../../../src/cluster/bus/kv.ts";
import { connectBus, type NatsBus } from "../../../src/cluster/bus/nats.ts";
import { NatsKvBucket } from "../../../src/cluster/bus/nats-kv.ts";
import { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { encodeEntry, inventoryKey } from "../../../src/coordinator/store/stored.ts";
import { waitFor } from "../../../src/runtime/retry.ts";
import { freePort } from "../../support/free-port.ts";
import { killed } from "../../support/killed.ts";
import { processorMsOf } from "../tracker/processor-time.ts";
import { type NatsServerPlan, planNatsServers } from "./nats-servers.ts";
import { addressAt, agentName, SimulatedNode } from "./simulated-node.ts";

export interface ClusterSize {
  readonly agents: number;
  readonly addresses: number;
  readonly coordinators: number;
  readonly nats: number;
  readonly gateways: number;
  /** Private addresses of each agent for addresses that move to it. */
  readonly spare: number;
}

/** What was observed of the coordinators in some time. */
export interface Observed {
  /** Longest time that an event loop was held, without the time in which it had no processor. */
  readonly heldMs: number;
  readonly memoryBytes: number;
}

interface Moment {
  readonly pid: number;
  readonly atMs: number;
}

export const shards = 32;
const startedAtOnce = 100;
const writesAtOnce = 200;
const program = new URL("../../../bin/baton", import.meta.url).pathname;
const observer = new URL("./observed.script.ts", import.meta.url).href;
const startTimeoutMs = 60_000;
const quotedLines = 8;

export class ScaleCluster implements AsyncDisposable {
  readonly size: ClusterSize;
  readonly nodes: SimulatedNode[] = [];
  readonly signal: AbortSignal;
  readonly directory: string;
  readonly #processes = new Map<string, ChildProcess>();
  #nats: readonly NatsServerPlan[] = [];
  #coordinatorPorts: readonly number[] = [];
  #trackerQueries = 0;
  #gossipPort = 0;
  #nodeBuses: NatsBus[] = [];
  bus!: NatsBus;
  calls!: BatonClient;

  private constructor(size: ClusterSize, directory: string, signal: AbortSignal) {
    this.size = size;
    this.directory = directory;
    this.signal = signal;
  }

  /** Starts the NATS servers and a tracker, and stores the addresses as coordinators do. */
  static async open(size: ClusterSize, signal: AbortSignal): Promise<ScaleCluster> {
    const cluster = new ScaleCluster(size, await mkdtemp(join(tmpdir(), "baton-scale-")), signal);
    try {
      await cluster.#open();
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
    return cluster;
  }

  get endpoints(): readonly string[] {
    return this.#coordinatorPorts.map((port) => `127.0.0.1:${port}`);
  }

  socketOf(coordinator: string): string {
    return `unix:${join(this.directory, `${coordinator}.sock`)}`;
  }

  /** Private addresses of each agent. */
  get privatesEach(): number {
    const { addresses, agents, spare } = this.size;
    return Math.ceil(addresses / agents) + spare;
  }

  /** Starts a few nodes at a time, because they share one event loop. Resolves when all have their states. */
  async startNodes(): Promise<void> {
    const { agents, gateways } = this.size;
    for (let index = 0; index < gateways; index++) this.#startNode("gateway", index, 0);
    for (let index = 0; index < agents; index++) {
      if (index > 0 && index % startedAtOnce === 0) await this.served(0n, 0, startTimeoutMs);
      this.#startNode("agent", index, this.privatesEach);
    }
    await this.served(0n, 0, startTimeoutMs);
  }

  startCoordinators(): void {
    for (let index = 0; index < this.size.coordinators; index++) this.startCoordinator(index);
  }

  startCoordinator(index: number): void {
    const name = `coordinator${index + 1}`;
    const endpoint = this.endpoints[index] ?? "";
    const config = {
      name,
      listen: [endpoint, this.socketOf(name)],
      trackers: [`127.0.0.1:${this.#trackerQueries}`],
      nats: { servers: this.natsServers },
      fabric: ["10.0.0.0/8"],
      publicPrefixes: ["198.18.0.0/15"],
      store: { replicas: this.size.nats > 1 ? 3 : 1 },
      gossip: { seeds: [`127.0.0.1:${this.#gossipPort}`] },
    };
    writeFileSync(join(this.directory, `${name}.yaml`), JSON.stringify(config));
    this.#spawn(name, program, ["coordinator", "--config", join(this.directory, `${name}.yaml`)], {
      NODE_OPTIONS: `${process.env["NODE_OPTIONS"] ?? ""} --import ${observer}`,
      BATON_OBSERVED: this.#observedFile(name),
    });
  }

  get hasLeader(): boolean {
    return this.#leader() !== undefined;
  }

  /** Name of the coordinator that leads. */
  leader(): Promise<string> {
    const what = "a leader in the coordinators' logs";
    return waitFor(() => this.#leader(), { signal: this.signal, timeoutMs: startTimeoutMs, what });
  }

  /** Stops these servers with SIGSTOP, until disposed. */
  pause(kind: "nats" | "tracker"): Disposable {
    const servers = [...this.#processes].flatMap(([name, child]) => (name.startsWith(kind) ? [child] : []));
    for (const server of servers) server.kill("SIGSTOP");
    return {
      [Symbol.dispose]() {
        for (const server of servers) server.kill("SIGCONT");
      },
    };
  }

  /** Kills the coordinator that leads. Returns its index. */
  async killLeader(): Promise<number> {
    const leader = await this.leader();
    await killed(this.#processes.get(leader));
    this.#processes.delete(leader);
    return Number(leader.slice("coordinator".length)) - 1;
  }

  /** Stops the coordinator that leads with SIGSTOP, so that its connections stay open. Disposing kills it. */
  async freezeLeader(): Promise<AsyncDisposable> {
    const leader = await this.leader();
    const child = this.#processes.get(leader);
    child?.kill("SIGSTOP");
    this.#processes.delete(leader);
    return { [Symbol.asyncDispose]: () => killed(child) };
  }

  /** Waits until every node has a state of a term after `term`. Returns the milliseconds since `sinceMs`. */
  async served(term: bigint, sinceMs: number, timeoutMs: number): Promise<number> {
    const done = (): boolean => this.nodes.every((node) => node.term > term);
    await waitFor(done, { signal: this.signal, timeoutMs, what: "a state for every node" }).catch((cause: Error) => {
      const left = this.nodes.filter((node) => node.term <= term);
      throw new Error(`${cause.message}: ${left.length} have none, such as ${left[0]?.name}\n${this.#logEnds()}`, {
        cause,
      });
    });
    return Math.max(...this.nodes.map(({ servedAtMs }) => servedAtMs)) - sinceMs;
  }

  get highestTerm(): bigint {
    return this.nodes.reduce((highest, { term }) => (term > highest ? term : highest), 0n);
  }

  /** Returns a function that tells the processor time that the present leader has used since. */
  async leaderClock(): Promise<() => number> {
    const pid = this.#processes.get(await this.leader())?.pid ?? 0;
    const beganMs = processorMsOf(pid);
    return () => processorMsOf(pid) - beganMs;
  }

  /** When the present leader began to lead, by `Date.now()`. */
  async ledSinceMs(): Promise<number> {
    return this.#logged(await this.leader(), "leading").at(-1)?.atMs ?? Number.NaN;
  }

  /** Times are by `Date.now()`. While a process loads its code it serves nobody, so that time is left out. */
  observed(sinceMs: number, untilMs: number): Observed {
    const names = Array.from({ length: this.size.coordinators }, (_, index) => `coordinator${index + 1}`);
    const rows = names.flatMap((name) => {
      const starts = this.#logged(name, "started");
      return linesOf(this.#observedFile(name))
        .map((line) => JSON.parse(line) as Observed & Moment)
        .filter((row) => starts.some(({ pid, atMs }) => pid === row.pid && atMs <= row.atMs));
    });
    const within = rows.filter(({ atMs }) => atMs >= sinceMs && atMs < untilMs);
    return {
      heldMs: Math.max(0, ...within.map(({ heldMs }) => heldMs)),
      memoryBytes: Math.max(0, ...within.map(({ memoryBytes }) => memoryBytes)),
    };
  }

  async bucket(): Promise<KvBucket> {
    return await NatsKvBucket.open(await this.bus.connection(this.signal), this.size.nats > 1 ? 3 : 1);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.calls?.[Symbol.dispose]();
    await Promise.all(this.nodes.map((node) => node[Symbol.asyncDispose]()));
    for (const bus of [...this.#nodeBuses, this.bus]) await bus?.[Symbol.asyncDispose]();
    await Promise.all([...this.#processes.values()].map((child) => killed(child)));
    await rm(this.directory, { recursive: true, force: true });
  }

  async #open(): Promise<void> {
    const { nats, coordinators } = this.size;
    const ports = async (count: number): Promise<number[]> => Promise.all(Array.from({ length: count }, freePort));
    this.#nats = await planNatsServers(nats, this.directory);
    this.#coordinatorPorts = await ports(coordinators);
    [this.#trackerQueries = 0, this.#gossipPort = 0] = await ports(2);
    for (const { name, args } of this.#nats) this.#spawn(name, "nats-server", args);
    this.bus = connectBus({ servers: this.natsServers, name: "scale" });
    // Some connections for all nodes, as many nodes would have many.
    this.#nodeBuses = Array.from({ length: 4 }, (_, index) =>
      connectBus({ servers: this.natsServers, name: `nodes ${index}` }),
    );
    this.calls = new BatonClient(this.endpoints, { requestedBy: "bench", signal: this.signal });
    await this.#store();
    this.#startTracker();
  }

  /** The address mappings as coordinators store them. */
  async #store(): Promise<void> {
    const bucket = await waitFor(() => this.bucket().catch(() => undefined), {
      signal: this.signal,
      timeoutMs: startTimeoutMs,
      what: "the store",
    });
    const { agents, addresses } = this.size;
    let writes: Promise<unknown>[] = [];
    for (let index = 0; index < addresses; index++) {
      const [agent, place] = [index % agents, Math.floor(index / agents)];
      const record = {
        address: addressAt(index, "public"),
        instance: agentName(agent),
        private: addressAt(agent * this.privatesEach + place, "private"),
        generation: 1n,
      };
      const entry = encodeEntry({ kind: "address-set", record }, "bench 0");
      writes.push((bucket as KvBucket).create(inventoryKey(index + 1), entry, this.signal));
      if (writes.length < writesAtOnce) continue;
      await Promise.all(writes);
      writes = [];
    }
    await Promise.all(writes);
  }

  #startTracker(): void {
    const endpoint = `127.0.0.1:${this.#trackerQueries}`;
    const config = {
      name: "tracker1",
      listen: [endpoint],
      trackers: [{ name: "tracker1", endpoint }],
      nats: { servers: this.natsServers },
      dataDirectory: join(this.directory, "tracker"),
      rebuild: { settleMs: 100 },
      gossip: { listen: `127.0.0.1:${this.#gossipPort}` },
    };
    mkdirSync(config.dataDirectory);
    writeFileSync(join(this.directory, "tracker.yaml"), JSON.stringify(config));
    this.#spawn("tracker", program, ["tracker", "--config", join(this.directory, "tracker.yaml")]);
  }

  #startNode(kind: "agent" | "gateway", index: number, privates: number): void {
    const privateAddresses = Array.from({ length: privates }, (_, place) =>
      addressAt(index * privates + place, "private"),
    );
    const bus = this.#nodeBuses[index % this.#nodeBuses.length] ?? this.bus;
    this.nodes.push(new SimulatedNode({ kind, index, privateAddresses, endpoints: this.endpoints, bus, shards }));
  }

  #spawn(name: string, command: string, args: readonly string[], environment: NodeJS.ProcessEnv = {}): void {
    const log = openSync(join(this.directory, `${name}.log`), "a");
    const options = { stdio: ["ignore", log, log] as const, env: { ...process.env, ...environment } };
    this.#processes.set(name, spawn(command, args, { ...options, stdio: [...options.stdio] }));
  }

  get natsServers(): string[] {
    return this.#nats.map(({ endpoint }) => endpoint);
  }

  /** The running coordinator whose log says last that it leads. */
  #leader(): string | undefined {
    const running = [...this.#processes].filter(([name]) => name.startsWith("coordinator"));
    return running.find(([name, child]) => {
      const count = (message: string) => this.#logged(name, message).filter(({ pid }) => pid === child.pid).length;
      return count("leading") > count("no longer leading");
    })?.[0];
  }

  #logged(name: string, message: string): readonly Moment[] {
    return linesOf(join(this.directory, `${name}.log`))
      .filter((line) => line.includes(`"msg":"${message}"`))
      .map((line) => JSON.parse(line) as { pid: number; time: string })
      .map(({ pid, time }) => ({ pid, atMs: Date.parse(time) }));
  }

  /** The logs are removed with the cluster, so an error must quote them. */
  #logEnds(): string {
    const ends = [...this.#processes].flatMap(([name, { exitCode }]) => [
      `${name} ${exitCode === null ? "runs" : `has ended with ${exitCode}`}`,
      ...linesOf(join(this.directory, `${name}.log`)).slice(-quotedLines),
    ]);
    return ends.join("\n");
  }

  #observedFile(name: string): string {
    return join(this.directory, `${name}.observed`);
  }
}

/** The complete lines of a file that a process is writing. */
function linesOf(file: string): readonly string[] {
  return existsSync(file) ? readFileSync(file, "utf8").split("\n").slice(0, -1) : [];
}
