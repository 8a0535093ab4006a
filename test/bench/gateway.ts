/**
 * Measures a real gateway with many mappings: the time from a state that moves one address until the gateway reports it in
 * its kernel, and what the gateway costs while nothing happens. The gateway runs in a network namespace of its own.
 * gateway-hop.ts measures what a packet costs.
 */
import { spawn, spawnSync } from "node:child_process";
import { mkdirSync, openSync, writeFileSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { digestOfGateway } from "../../src/cluster/rpc/codec/gateway-digest.ts";
import { type Prefix, parsePrefix } from "../../src/core/flow/address.ts";
import { compareText, mappingKey } from "../../src/core/node/gateway-change.ts";
import type { GatewayState, Mapping } from "../../src/core/node/state.ts";
import { waitFor } from "../../src/runtime/retry.ts";
import { FakeCoordinator } from "../support/fake-coordinator.ts";
import { killed } from "../support/killed.ts";
import { type HopCost, hopTable, measureHop } from "./gateway-hop.ts";
import { addressAt } from "./scale/simulated-node.ts";
import { processorMsOf } from "./tracker/processor-time.ts";

export interface GatewayOptions {
  readonly mappings: number;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

export interface GatewayResult {
  readonly bench: "gateway";
  readonly mappings: number;
  /** From the whole state until it is in the kernel. */
  readonly wholeMs: number;
  /** From a state that moves one address until it is in the kernel: median of all flips. */
  readonly flipMs: number;
  readonly flipProcessorMs: number;
  /** 1: one whole core. */
  readonly idleCpuShare: number;
  readonly hop: readonly HopCost[];
}

export const gatewayDefaults = { mappings: 60_000 };

const hopRounds = 301;
const flips = 31;
const idleMs = 10_000;
const timeoutMs = 120_000;
const namespace = `baton-bench-${process.pid}`;
const program = new URL("../../services/cli/main.ts", import.meta.url).pathname;

export async function benchGateway(options: GatewayOptions): Promise<GatewayResult> {
  const hop = await measureHop({ ...options, rounds: hopRounds });
  return { ...(await measureFlips(options)), hop };
}

async function measureFlips({ mappings, say, signal }: GatewayOptions): Promise<Omit<GatewayResult, "hop">> {
  await using cleanUp = new AsyncDisposableStack();
  const directory = await mkdtemp(join(tmpdir(), "baton-gateway-"));
  cleanUp.defer(() => rm(directory, { recursive: true, force: true }));
  ip("netns", "add", namespace);
  cleanUp.defer(() => ip("netns", "del", namespace));
  // With these routes, every mapping is also in the table of the fast path.
  for (const [device, address] of Object.entries({ pub0: "198.51.100.1/24", fab0: "10.255.255.254/8" })) {
    ip("-n", namespace, "link", "add", device, "up", "type", "veth", "peer", "name", `${device}-peer`);
    ip("-n", namespace, "link", "set", `${device}-peer`, "up");
    ip("-n", namespace, "address", "add", address, "dev", device);
  }
  const coordinator = cleanUp.use(await FakeCoordinator.open(`unix:${join(directory, "c1")}`));
  const gateway = startGateway(directory, coordinator.endpoint);
  cleanUp.defer(() => killed(gateway));
  await coordinator.node();

  let generation = 0n;
  const give = async (state: GatewayState): Promise<number> => {
    generation++;
    const fence = { term: 1n, leader: "c1", generation, digest: digestOfGateway(state) };
    const beganMs = performance.now();
    coordinator.send({ kind: "gateway", fence, state });
    const applied = (): boolean => coordinator.last?.applied?.generation === generation;
    await waitFor(applied, { signal, timeoutMs, what: "the state in the kernel", intervalMs: 1 });
    return performance.now() - beganMs;
  };
  let state = stateOf(mappings);
  say(`a gateway with ${mappings} mappings`);
  const wholeMs = await give(state);
  await give(flipped(state, 0));
  await pause(idleMs / 5, signal);

  const before = processorMsOf(gateway.pid ?? 0);
  const times: number[] = [];
  for (let flip = 1; flip <= flips; flip++) {
    state = flipped(state, flip);
    times.push(await give(state));
    // As between two remaps: the state is on the disk, too.
    await pause(50, signal);
  }
  const flipProcessorMs = (processorMsOf(gateway.pid ?? 0) - before) / flips;
  say("the same while nothing happens");
  await pause(idleMs / 5, signal);
  const idleBefore = processorMsOf(gateway.pid ?? 0);
  await pause(idleMs, signal);
  const idleCpuShare = (processorMsOf(gateway.pid ?? 0) - idleBefore) / idleMs;
  const flipMs = times.sort((a, b) => a - b)[times.length >> 1] ?? Number.NaN;
  return { bench: "gateway", mappings, wholeMs, flipMs, flipProcessorMs, idleCpuShare };
}

export function gatewayBenchTable(result: GatewayResult): string {
  const rows = [
    ["whole state, until it is in the kernel", `${Math.round(result.wholeMs)} ms`],
    ["one address moves, until it is in the kernel (median)", `${result.flipMs.toFixed(1)} ms`],
    ["  processor time of the gateway", `${result.flipProcessorMs.toFixed(1)} ms`],
    ["processor time while nothing happens", `${(100 * result.idleCpuShare).toFixed(1)} % of a core`],
  ] as const;
  const lines = rows.map(([what, value]) => what.padEnd(58) + value.padStart(18));
  return [hopTable(result.hop), "", `${result.mappings} mappings`, "", ...lines].join("\n");
}

function startGateway(directory: string, endpoint: string): ReturnType<typeof spawn> {
  const config = {
    name: "gw1",
    coordinators: [endpoint],
    publicDevice: "pub0",
    fabricDevice: "fab0",
    publicPrefixes: ["198.18.0.0/15"],
    stateDirectory: join(directory, "state"),
  };
  mkdirSync(config.stateDirectory);
  const file = join(directory, "gateway.yaml");
  writeFileSync(file, JSON.stringify(config));
  const log = openSync(join(directory, "gateway.log"), "a");
  const args = ["netns", "exec", namespace, process.execPath, program, "gateway", "--config", file];
  return spawn("ip", args, { stdio: ["ignore", log, log] });
}

function stateOf(count: number): GatewayState {
  const mappings = Array.from({ length: count }, (_, index): Mapping => {
    return { address: addressAt(index, "public"), private: addressAt(index, "private"), generation: 1n };
  });
  return {
    fabric: [prefix("10.0.0.0/8")],
    publicPrefixes: [prefix("198.18.0.0/15")],
    probeSource: "192.0.2.1" as GatewayState["probeSource"],
    mappings: mappings.sort((a, b) => compareText(mappingKey(a), mappingKey(b))),
    accepts: [],
    proofs: [],
  };
}

/** One address is mapped to another private address. */
function flipped(state: GatewayState, flip: number): GatewayState {
  const at = (flip * 997) % state.mappings.length;
  const moved = state.mappings.map((mapping, index) =>
    index === at ? { ...mapping, private: addressAt(0x100000 + flip, "private"), generation: 2n } : mapping,
  );
  return { ...state, mappings: moved };
}

function ip(...args: readonly string[]): void {
  const { status, stderr } = spawnSync("ip", args, { encoding: "utf8" });
  if (status !== 0) throw new Error(`ip ${args.join(" ")}: ${stderr.trim()} (run as root)`);
}

async function pause(ms: number, signal: AbortSignal): Promise<void> {
  const endMs = performance.now() + ms;
  await waitFor(() => performance.now() >= endMs, { signal, timeoutMs: 2 * ms + 1_000, what: "the time to pass" });
}

function prefix(text: string): Prefix {
  const parsed = parsePrefix(text);
  if (parsed === undefined) throw new Error(`${text} is no prefix`);
  return parsed;
}
