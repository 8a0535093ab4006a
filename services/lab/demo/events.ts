/** Reads the demo's connection events from NATS, as any subscriber can, and counts them. */
import type { ConnectionEvent } from "../../../src/core/api/connection-events.ts";
import { sleep } from "../../../src/runtime/retry.ts";
import { BatonEvents } from "../../../src/sdk/events/subscription.ts";
import type { OpenLab } from "../directory.ts";
import { subscriberEnvironment } from "../subscriber.ts";
import { paceConnections } from "./pace.ts";
import { type EventCounts, eventFaults, type FamilyState } from "./state.ts";

const pollMs = 500;
/** How long the demo waits for the last events. */
const lateMaxMs = 30_000;

export async function countEvents(
  lab: OpenLab,
  families: readonly FamilyState[],
  signal: AbortSignal,
): Promise<EventCounts> {
  const environment = await subscriberEnvironment(lab, signal);
  await using events = await BatonEvents.connect(environment.BATON_NATS_SERVERS, {
    identity: environment.BATON_IDENTITY,
  });
  const byId = new Map<string, ConnectionEvent>();
  const endMs = performance.now() + lateMaxMs;
  for (; ; await sleep(pollMs, signal)) {
    for await (const { message } of events.connections({ from: "all", follow: false, signal }))
      byId.set(message.id, message);
    const counts = countsOf([...byId.values()], families);
    if (eventFaults(counts).length === 0 || performance.now() >= endMs) return counts;
  }
}

function countsOf(events: readonly ConnectionEvent[], families: readonly FamilyState[]): EventCounts {
  const counts = {
    tcp: { client: paceConnections, opened: 0, closed: 0 },
    udp: { client: 0, opened: 0, closed: 0 },
    gaps: 0,
  };
  for (const { kinds, visits } of families) {
    counts.tcp.client += visits.length;
    for (const { kind, count } of kinds) counts[kind === "udp" || kind === "http3" ? "udp" : "tcp"].client += count;
  }
  for (const message of events)
    if (message.event === "gap") counts.gaps++;
    else counts[message.protocol][message.event]++;
  return counts;
}
