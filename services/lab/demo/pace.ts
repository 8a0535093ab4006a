/**
 * How much traffic the demo makes. One machine runs both ends of all connections and every host between them. If its
 * processors are overloaded, datagrams are lost with or without a remap, so a slow or busy machine gets less traffic.
 */
import { availableParallelism } from "node:os";
import { idleProcessors, processorTimes } from "../../../src/runtime/processor-times.ts";
import { sleep } from "../../../src/runtime/retry.ts";
import { runCommand } from "../command.ts";
import { Client } from "../traffic/driver.ts";

/** Times between two messages of a connection. All other rates follow from the chosen one. */
const intervalsMs = [20, 50, 100, 200, 500] as const;
/**
 * The demo's traffic costs about as much processor time in each interval as 100 round trips. The remaps need the rest. A
 * server can use only one processor, so more than two don't count.
 */
const roundTripsPerInterval = 400;
const processorsMax = 2;
/** The demo gets a share of a processor that other programs keep busy. */
const processorsMin = 0.5;
const idleSampleMs = 500;
/** A single connection would mostly measure how long a sleeping processor takes to wake up. */
export const paceConnections = 50;
const samples = 50;
const measuringMsMax = 2_000;

export function intervalMsFor(roundTripMs: number, idleProcessors: number): number {
  const processors = Math.max(processorsMin, Math.min(idleProcessors, processorsMax));
  const neededMs = (roundTripMs * roundTripsPerInterval) / processors;
  return intervalsMs.find((intervalMs) => intervalMs >= neededMs) ?? Math.max(...intervalsMs);
}

export async function countIdleProcessors(signal: AbortSignal): Promise<number> {
  const before = processorTimes();
  await sleep(idleSampleMs, signal);
  return Math.min(Math.round(idleProcessors(before, processorTimes(), idleSampleMs)), availableParallelism());
}

/** The rate of each download and upload. */
export function bytesPerSecondAt(intervalMs: number): number {
  return 40_000_000 / intervalMs;
}

/** What a message from a client at `prefix` and its echo cost this machine: the median time for each of many. */
export async function measureRoundTripMs(prefix: readonly string[], to: string): Promise<number> {
  const group = "pace";
  await using client = new Client(prefix);
  await client.open({ group, kind: "echo", to, count: paceConnections });
  const endMs = performance.now() + measuringMsMax;
  const timesMs: number[] = [];
  while (timesMs.length < samples && performance.now() < endMs) {
    const startMs = performance.now();
    await client.ping(group);
    timesMs.push((performance.now() - startMs) / paceConnections);
  }
  await client.close(group);
  return timesMs.sort((left, right) => left - right)[timesMs.length >> 1] ?? 0;
}

/** Datagrams that reached a socket in the namespace, and were dropped there because its program read too slowly. */
export async function overflowedDatagrams(namespace: string): Promise<number> {
  const sockets = await runCommand("ip", ["netns", "exec", namespace, "ss", "--udp", "--all", "--memory"]);
  return [...sockets.matchAll(/,d(\d+)\)/g)].reduce((sum, [, drops]) => sum + Number(drops), 0);
}
