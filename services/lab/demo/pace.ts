/**
 * How much traffic the demo makes. One machine runs both ends of all connections and every host between them. If its
 * processors are overloaded, datagrams are lost with or without a remap, so a slow machine gets less traffic.
 */
import { Client } from "../traffic/driver.ts";

/** Times between two messages of a connection. All other rates follow from the chosen one. */
const intervalsMs = [20, 50, 100, 200, 500] as const;
/** The demo's traffic costs about as much processor time in each interval as 50 round trips. This leaves half idle. */
const roundTripsPerInterval = 100;
const samples = 500;
const measuringMsMax = 2_000;

export function intervalMsFor(roundTripMs: number): number {
  const neededMs = roundTripMs * roundTripsPerInterval;
  return intervalsMs.find((intervalMs) => intervalMs >= neededMs) ?? Math.max(...intervalsMs);
}

/** The rate of each download and upload. */
export function bytesPerSecondAt(intervalMs: number): number {
  return 40_000_000 / intervalMs;
}

/** The median time in which a client at `prefix` gets a message back from the server, as seen by this process. */
export async function measureRoundTripMs(prefix: readonly string[], to: string): Promise<number> {
  const group = "pace";
  await using client = new Client(prefix);
  await client.open({ group, kind: "echo", to, count: 1 });
  const endMs = performance.now() + measuringMsMax;
  const timesMs: number[] = [];
  while (timesMs.length < samples && performance.now() < endMs) {
    const startMs = performance.now();
    await client.ping(group);
    timesMs.push(performance.now() - startMs);
  }
  await client.close(group);
  return timesMs.sort((left, right) => left - right)[timesMs.length >> 1] ?? 0;
}
