/**
 * Measures the control plane of a large cluster: real coordinators, NATS servers and a tracker, and simulated nodes.
 *
 * Nodes, coordinators and servers share this machine, so clock times include the simulation's own work. Processor times
 * and bytes do not depend on that.
 */

import { encodeEntry, remapKey } from "../../src/coordinator/store/stored.ts";
import type { Remap } from "../../src/core/api/remap.ts";
import type { RemapRecord } from "../../src/core/remap/record.ts";
import { sleep } from "../../src/runtime/retry.ts";
import { type Observed, ScaleCluster } from "./scale/cluster.ts";
import { addressAt, agentName } from "./scale/simulated-node.ts";
import { received } from "./scale/traffic.ts";

export interface ScaleOptions {
  readonly agents: number;
  readonly addresses: number;
  readonly coordinators: number;
  readonly nats: number;
  /** Number of finished remaps in the store when the coordinator is killed. */
  readonly finished: number;
  /** Remaps that are made one after the other, and those that are made at once. */
  readonly inTurn: number;
  readonly atOnce: number;
  /** How often `atOnce` remaps are made. The first wave meets code that the runtime has not optimised yet. */
  readonly waves: number;
  /** Pause before and after each measurement. */
  readonly settleMs: number;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

export const scaleDefaults = { agents: 1_000, addresses: 10_000, coordinators: 1, nats: 1, finished: 0 };
export const scaleMeasurements = { inTurn: 50, atOnce: 100, waves: 5, settleMs: 2_000 };

export interface ScaleResult extends Pick<ScaleOptions, keyof typeof scaleDefaults> {
  readonly bench: "scale";
  /** From the start of the coordinators until every node has its state. */
  readonly startMs: number;
  /** 1: one whole core. */
  readonly idleCpuShare: number;
  readonly oneRemap: {
    readonly bytesToEachGateway: number;
    readonly messagesToNodes: number;
    /** Of the leader, beyond what it uses in the same time while nothing happens. */
    readonly processorMs: number;
    readonly switchMs: number;
  };
  readonly waves: readonly Wave[];
  /** From the death of the leader until another leads. */
  readonly electionMs: number;
  /** From the death of the leader until every node has a state of the next one. */
  readonly takeoverMs: number;
  readonly observed: Readonly<Record<"start" | "remaps" | "takeover", Observed>>;
}

/** Remaps that are requested at once. */
interface Wave {
  readonly remaps: number;
  readonly acceptedMs: number;
  readonly drainingMs: number;
  readonly switchMedianMs: number;
  /** Of the leader, for each remap until it has ended. */
  readonly processorMs: number;
}

const gateways = 3;
/** Processor time has a resolution of 10 ms, so a short idle time would distort what a remap costs beyond it. */
const idleSettles = 3;
const timeoutMs = 300_000;
const copiedAtOnce = 500;

export async function benchScale(options: ScaleOptions): Promise<ScaleResult> {
  const { agents, addresses, coordinators, nats, finished, inTurn, settleMs, say, signal } = options;
  const many = Math.min(options.atOnce, addresses);
  const spare = 2 + Math.ceil((2 * Math.min(addresses, options.waves * many + inTurn)) / agents);
  say(`storing ${addresses} addresses of ${agents} agents`);
  await using cluster = await ScaleCluster.open({ agents, addresses, coordinators, nats, gateways, spare }, signal);
  const beganMs = Date.now();
  cluster.startCoordinators();
  await cluster.startNodes();
  const startMs = Date.now() - beganMs;
  say(`every node has its state after ${startMs} ms`);
  await sleep(settleMs, signal);

  const remapsAtMs = Date.now();
  const waves: Wave[] = [];
  for (let wave = 0; wave < options.waves; wave++) {
    say(`${many} remaps at once`);
    waves.push(await remapsAtOnce(cluster, wave * many, many));
  }
  // The leader removes the last keys of the waves ten seconds later.
  await sleep(6 * settleMs, signal);
  const idleMs = await cluster.leaderClock();
  await sleep(idleSettles * settleMs, signal);
  const idleCpuShare = idleMs() / (idleSettles * settleMs);
  say(`${inTurn} remaps, one after the other`);
  const oneRemap = await remapsInTurn(cluster, waves.length * many, inTurn, idleCpuShare);
  const remapsEndMs = Date.now();
  if (finished > 0) {
    say(`storing ${finished} finished remaps`);
    await storeFinished(cluster, finished);
  }
  await sleep(settleMs, signal);

  say("killing the leader");
  const term = cluster.highestTerm;
  const [killedAtMs, killedSinceMs] = [Date.now(), performance.now()];
  const killed = await cluster.killLeader();
  if (coordinators === 1) cluster.startCoordinator(killed);
  const takeoverMs = await cluster.served(term, killedSinceMs, timeoutMs);
  const electionMs = (await cluster.ledSinceMs()) - killedAtMs;
  await sleep(settleMs, signal);
  const [reopened] = await cluster.calls.listRemaps({ openOnly: true });
  if (reopened !== undefined)
    throw new Error(`the next leader takes the finished remap ${reopened.id} for an open one`);
  const observed = {
    start: cluster.observed(beganMs, remapsAtMs),
    remaps: cluster.observed(remapsAtMs, remapsEndMs),
    takeover: cluster.observed(killedAtMs, Date.now()),
  };
  const size = { agents, addresses, coordinators, nats, finished };
  return { bench: "scale", ...size, startMs, idleCpuShare, oneRemap, waves, electionMs, takeoverMs, observed };
}

export function scaleTable(result: ScaleResult): string {
  const { agents, addresses, coordinators, nats, finished, oneRemap, waves } = result;
  const ms = (...values: number[]): string => `${values.map((one) => one.toFixed(one < 100 ? 1 : 0)).join(", ")} ms`;
  const eachWave = (figure: keyof Wave): string => ms(...waves.map((wave) => wave[figure]));
  const observed = Object.values(result.observed);
  const rows = [
    ["start, until every node has its state", ms(result.startMs)],
    ["leader killed, until another leads", ms(result.electionMs)],
    ["  until every node has its state", ms(result.takeoverMs)],
    ["event loop held, at most: start, remaps, takeover", ms(...observed.map(({ heldMs }) => heldMs))],
    [
      "memory, at most: start, remaps, takeover",
      `${observed.map((one) => Math.round(one.memoryBytes / 1e6)).join(", ")} MB`,
    ],
    ["processor time of the leader while nothing happens", `${(100 * result.idleCpuShare).toFixed(1)} % of a core`],
    ["one remap: bytes to each gateway", oneRemap.bytesToEachGateway.toFixed(0)],
    ["  states sent to nodes", oneRemap.messagesToNodes.toFixed(0)],
    ["  additional processor time of the leader", ms(oneRemap.processorMs)],
    ["  switch", ms(oneRemap.switchMs)],
    [`waves of ${waves[0]?.remaps} remaps at once, until all are accepted`, eachWave("acceptedMs")],
    ["  until all drain", eachWave("drainingMs")],
    ["  median switch", eachWave("switchMedianMs")],
    ["  processor time of the leader for each remap", eachWave("processorMs")],
  ] as const;
  const head = `${agents} agents, ${gateways} gateways, ${addresses} addresses, ${finished} finished remaps; ${coordinators} coordinators, ${nats} NATS servers`;
  return [head, "", ...rows.map(([what, value]) => what.padEnd(58) + value)].join("\n");
}

async function remapsInTurn(
  cluster: ScaleCluster,
  first: number,
  count: number,
  idleCpuShare: number,
): Promise<ScaleResult["oneRemap"]> {
  const usedMs = await cluster.leaderClock();
  const [before, beganMs] = [received(), performance.now()];
  const switches: number[] = [];
  for (let index = 0; index < count; index++) {
    const { id } = await begin(cluster, first + index);
    switches.push(completed(await cluster.calls.waitForRemap(id)).switchMs ?? Number.NaN);
  }
  return {
    bytesToEachGateway: (received().gateways.bytes - before.gateways.bytes) / gateways / count,
    messagesToNodes: (received().total.messages - before.total.messages) / count,
    processorMs: (usedMs() - idleCpuShare * (performance.now() - beganMs)) / count,
    switchMs: median(switches),
  };
}

async function remapsAtOnce(cluster: ScaleCluster, first: number, remaps: number): Promise<Wave> {
  const usedMs = await cluster.leaderClock();
  const beganMs = Date.now();
  const begun = await Promise.all(Array.from({ length: remaps }, (_, index) => begin(cluster, first + index)));
  const acceptedMs = Date.now() - beganMs;
  const ended: Remap[] = [];
  // The last one first: the others have mostly ended by then, so that watching them adds little work.
  for (const { id } of begun.toReversed()) ended.push(completed(await cluster.calls.waitForRemap(id)));
  return {
    remaps,
    acceptedMs,
    drainingMs: Math.max(...ended.map(({ phaseAtMs }) => phaseAtMs.draining ?? Number.NaN)) - beganMs,
    switchMedianMs: median(ended.flatMap(({ switchMs }) => switchMs ?? [])),
    processorMs: usedMs() / remaps,
  };
}

/** Moves an address to an agent half a cluster away. Numbers beyond the last address begin again with the first. */
async function begin(cluster: ScaleCluster, index: number): Promise<Remap> {
  const { agents, addresses } = cluster.size;
  const [address, moves] = [index % addresses, 1 + Math.floor(index / addresses)];
  const target = agentName((address + moves * Math.ceil(agents / 2)) % agents);
  const request = { address: addressAt(address, "public"), target, policy: { lingerMs: 0 } };
  return await cluster.calls.createRemap({ ...request, idempotencyKey: `bench-${index}` });
}

function completed(remap: Remap): Remap {
  if (remap.phase !== "completed") throw new Error(`remap ${remap.id} is ${remap.phase}: ${remap.error?.message}`);
  return remap;
}

/** Copies of a remap that has really ended. */
async function storeFinished(cluster: ScaleCluster, count: number): Promise<void> {
  const bucket = await cluster.bucket();
  let record: RemapRecord | undefined;
  // A leader resigns when it sees a record of another writer.
  let writer = "";
  const read = new AbortController();
  await bucket.watch(
    ({ key, value }) => {
      const stored = value === undefined ? undefined : JSON.parse(Buffer.from(value).toString());
      if (key.startsWith("remap.") && stored?.value.phase.kind === "completed") ({ value: record, writer } = stored);
    },
    () => read.abort(),
    AbortSignal.any([read.signal, cluster.signal]),
  );
  if (record === undefined) throw new Error("no remap has ended");
  for (let at = 0; at < count; at += copiedAtOnce) {
    const ids = Array.from({ length: Math.min(copiedAtOnce, count - at) }, (_, index) => `past-${at + index}`);
    const { step } = record;
    const write = (id: string) =>
      bucket.create(remapKey(id, step), encodeEntry({ ...record, id, idempotencyKey: id }, writer), cluster.signal);
    await Promise.all(ids.map(write));
  }
}

function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  return sorted[sorted.length >> 1] ?? Number.NaN;
}
