/**
 * What it costs that NATS flushes each write: under many short connections, and for a remap on a slow disk.
 *
 * Three clusters run side by side, and take turns. strace logs each fsync and fdatasync of their services. It simulates the slow
 * disk by delaying those calls. So flushes don't wait for each other, and writes with O_SYNC are not delayed.
 */
import { spawn } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { tryCommand } from "../../services/lab/command.ts";
import type { RemapJson } from "../../services/lab/demo/baton.ts";
import { waitFor } from "../../src/runtime/retry.ts";
import { repositoryRoot } from "../check/files.ts";
import { killed } from "../support/killed.ts";
import { removeSyncSetting } from "../system/power/disk.ts";
import { type Initialized, type Joined, TypedCluster, waitMs } from "../system/secure/typed-cluster.ts";
import { open, serveShortConnections } from "./busy-lab.ts";
import { percentile } from "./ratio.ts";

export const flushDefaults = { rounds: 20, rate: 5_000, seconds: 10, delayMs: 10 } as const;
export const flushParts = ["lan", "gateways", "load"] as const;

interface FlushOptions {
  readonly parts: readonly (typeof flushParts)[number][];
  readonly rounds: number;
  /** Connections per second. */
  readonly rate: number;
  readonly seconds: number;
  readonly delayMs: number;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

const variants = ["NATS does not flush", "NATS flushes", "slow disk"] as const;
type Variant = (typeof variants)[number];
type Figures = Readonly<Record<string, number>>;
/** By part and figure: the quartiles of each variant. */
export type FlushResult = Record<string, Record<string, Record<string, readonly number[]>>>;

const warmUpRounds = 2;
const loadRoundsMax = 5;
const visitEveryMs = 20;
const laterMs = 500;
const ticksPerSecond = 100;
const baton = join(repositoryRoot, "bin/baton");

export async function benchFlush(options: FlushOptions): Promise<FlushResult> {
  const result: FlushResult = {};
  for (const part of options.parts) {
    await using cleanUp = new AsyncDisposableStack();
    const sites: Site[] = [];
    for (const variant of variants)
      sites.push(cleanUp.use(await Site.start(variant, part === "gateways" ? "gateways" : "lan", options.delayMs)));
    const isLoad = part === "load";
    for (const { cluster, address } of sites)
      await (isLoad ? serveShortConnections(cluster.lab, cleanUp) : cluster.client.visit(address, visitEveryMs));
    const measured = new Map<Site, Figures[]>(sites.map((site) => [site, []]));
    const rounds = isLoad ? Math.min(options.rounds, loadRoundsMax) : options.rounds;
    for (let round = isLoad ? 0 : -warmUpRounds; round < rounds; round++) {
      options.signal.throwIfAborted();
      if (round >= 0) options.say(`${part}: round ${round + 1} of ${rounds}`);
      for (const site of round % 2 === 0 ? sites : sites.toReversed()) {
        const figures = await (isLoad ? site.load(options) : site.remap(round % 2 === 0 ? "vm-b" : "vm-a"));
        if (round >= 0) measured.get(site)?.push(figures);
      }
    }
    result[part] = summaryOf(measured);
  }
  return result;
}

function summaryOf(measured: ReadonlyMap<Site, readonly Figures[]>): FlushResult[string] {
  const summary: FlushResult[string] = {};
  for (const [{ variant }, rounds] of measured)
    for (const name of Object.keys(rounds[0] ?? {})) {
      const values = rounds.map((figures) => figures[name] ?? Number.NaN);
      summary[name] = { ...summary[name], [variant]: [25, 50, 75].map((percent) => percentile(values, percent)) };
    }
  return summary;
}

/** c1, vm-a, vm-b and perhaps gw1, set up by the documented commands. */
class Site implements AsyncDisposable {
  readonly cluster: TypedCluster;
  readonly variant: Variant;
  readonly address: string;
  /** A second address of vm-a, whose few events show the delay. */
  readonly #quietAddress: string;

  private constructor(cluster: TypedCluster, variant: Variant, prefix: string) {
    this.cluster = cluster;
    this.variant = variant;
    this.address = `${prefix}.100`;
    this.#quietAddress = `${prefix}.101`;
  }

  static async start(variant: Variant, edge: "lan" | "gateways", delayMs: number): Promise<Site> {
    const cluster = await TypedCluster.create({ name: `baton-t-flush${variants.indexOf(variant)}`, edge });
    await using onFailure = new AsyncDisposableStack();
    const site = onFailure.use(new Site(cluster, variant, edge === "lan" ? "10.77.0" : "203.0.113"));
    const gateways = edge === "lan" ? [] : ["203.0.113.0/24", "--gateways", "gw1"];
    const own = ["--address", cluster.address("c1"), "--directory", cluster.at("c1")];
    const first = await cluster.done<Initialized>("c1", ["init", ...gateways, "--agents", "vm-a,vm-b", ...own]);
    if (variant === "NATS does not flush") removeSyncSetting(cluster.at("c1", "nats.conf"));
    site.#startTraced("c1", first, delayMs);
    for (const { name, command } of first.joins) {
      const args = [...command.split(" ").slice(1), "--directory", cluster.at(name)];
      site.#startTraced(name, await cluster.eventually<Joined>(name, args), delayMs);
    }
    await cluster.serve();
    for (const address of [site.address, site.#quietAddress])
      await cluster.eventually("c1", ["addresses", "add", address, "--instance", "vm-a", "--edge", edge]);
    const identity = await cluster.done("c1", ["users", "add", "alice"]);
    writeFileSync(cluster.at("alice.json"), JSON.stringify(identity), { mode: 0o600 });
    await cluster.eventually("c1", ["status"]);
    onFailure.move();
    return site;
  }

  async remap(target: string): Promise<Figures> {
    const args = ["remap", this.address, "--to", target, "--yes", "--linger", "200ms", "--wait", "completed"];
    const { phaseAt } = await this.cluster.done<RemapJson>("c1", args);
    const atMs = (phase: string): number => Date.parse(phaseAt[phase] ?? "");
    const flushes = (...logs: string[]): number => this.#flushes(logs, atMs("preparing"), atMs("draining"));
    return {
      "ms until the flip": atMs("switching") - atMs("preparing"),
      "ms until the drain": atMs("draining") - atMs("preparing"),
      "flushes of NATS until then": flushes("c1-nats"),
      "flushes of the nodes until then": flushes("vm-a-agent", "vm-b-agent", "gw1-gateway"),
      "ms of finalizing": atMs("completed") - atMs("finalizing"),
    };
  }

  async load({ rate, seconds, signal }: FlushOptions): Promise<Figures> {
    const { cluster } = this;
    const [program, ...prefix] = cluster.inside("vm-b", { env: { BATON_IDENTITY: cluster.at("alice.json") } });
    const follower = spawn(program, [...prefix, baton, "flows", this.#quietAddress, "--follow", "--json"]);
    follower.stderr.pipe(process.stderr);
    await using _follower = { [Symbol.asyncDispose]: () => killed(follower) };
    const delaysMs: number[] = [];
    let latestMs = 0;
    createInterface({ input: follower.stdout }).on("line", (line) => {
      const { event, at } = JSON.parse(line) as { event: string; at: string };
      if (event !== "opened") return;
      latestMs = Date.parse(at);
      delaysMs.push(Date.now() - latestMs);
    });
    await cluster.client.visit(this.#quietAddress, visitEveryMs);
    await waitFor(() => delaysMs.length > 0, { signal, timeoutMs: waitMs, what: "the first event" });
    delaysMs.length = 0;

    const [fromMs, cpuBefore] = [Date.now(), this.#natsSeconds()];
    const opened = (await open(cluster.lab, this.address, rate, seconds)).reduce((sum, one) => sum + one.opened, 0);
    const [toMs, cpu] = [Date.now(), this.#natsSeconds() - cpuBefore];
    // The agent stores its events in order, so those of the load are stored when a later one arrives.
    await waitFor(() => latestMs > toMs + laterMs, { signal, timeoutMs: waitMs, what: "the last events" });
    await cluster.client.rest();
    const count = `"$0" flows ${this.address} --since ${new Date(fromMs).toISOString()} --json | grep -c '"opened"'`;
    const { stdout } = await tryCommand(program, [...prefix, "sh", "-c", count, baton], { timeoutMs: waitMs });
    return {
      "connections a second": Math.round(opened / seconds),
      "connections without an event": opened - Number(stdout),
      "NATS: % of a processor": Math.round((1e6 * cpu) / (toMs - fromMs)) / 10,
      "NATS: flushes a second": Math.round((1_000 * this.#flushes(["c1-nats"], fromMs, toMs)) / (toMs - fromMs)),
      "ms until an event arrives": percentile(delaysMs, 50),
      "the same, 99th percentile": percentile(delaysMs, 99),
    };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.cluster[Symbol.asyncDispose]();
  }

  /** With -D, the service keeps the id of the process. With --seccomp-bpf, strace does not slow other calls down. */
  #startTraced(host: string, { toStart }: Joined, delayMs: number): void {
    const calls = "fsync,fdatasync";
    const delay = this.variant === "slow disk" ? [`--inject=${calls}:delay_exit=${delayMs}ms`] : [];
    for (const command of toStart) {
      const service = command.startsWith("baton ") ? command.split(" ")[1] : "nats";
      const log = ["-ttt", "-y", "-o", this.cluster.at(`${host}-${service}.flushes`)];
      const wrapper = ["strace", "-D", "-f", "--seccomp-bpf", `--trace=${calls}`, "--signal=none", ...delay, ...log];
      this.cluster.start(host, { toStart: [command] }, { wrapper });
    }
  }

  #flushes(services: readonly string[], fromMs: number, toMs: number): number {
    const files = services.map((service) => this.cluster.at(`${service}.flushes`)).filter((file) => existsSync(file));
    const calls = files.flatMap((file) => [...readFileSync(file, "utf8").matchAll(/ ([\d.]+) f(?:data)?sync\(/g)]);
    return calls.map(([, at]) => Number(at) * 1_000).filter((atMs) => atMs >= fromMs && atMs <= toMs).length;
  }

  #natsSeconds(): number {
    const stat = readFileSync(`/proc/${this.cluster.process("c1", "nats").pid}/stat`, "utf8");
    const fields = stat.split(") ")[1]?.split(" ") ?? [];
    return (Number(fields[11]) + Number(fields[12])) / ticksPerSecond;
  }
}

export function flushTable(result: FlushResult): string {
  const row = (name: string, cells: readonly string[]): string =>
    (name.padEnd(34) + cells.map((cell) => cell.padEnd(24)).join("")).trimEnd();
  const cell = ([low, median, high]: readonly number[] = []): string => `${median} (${low} to ${high})`;
  const rows = Object.entries(result).flatMap(([part, figures]) => [
    row(part, variants),
    ...Object.entries(figures).map(([name, of]) =>
      row(
        `  ${name}`,
        variants.map((variant) => cell(of[variant])),
      ),
    ),
  ]);
  return ["median (quartiles)", ...rows].join("\n");
}
