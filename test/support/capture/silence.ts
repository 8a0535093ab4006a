/**
 * Measures how long data of a flow was delayed, from two captures on one machine: where the owner of the flow sends,
 * and where the client receives.
 *
 * The delay of a byte is the time from its first transmission until the client's capture contains all bytes up to it.
 * If the sending process could not run, it sends later, which does not count. A lost packet counts until its
 * retransmission arrives.
 */
import type { CapturedPacket, CapturedSegment } from "./pcap.ts";

export interface FlowDelay {
  /** "client address:port > server port" */
  readonly flow: string;
  readonly longestDelayMs: number;
  /** Time at which the byte with the longest delay was sent, in microseconds since the epoch. */
  readonly sentAtUs: number;
  /** Segments with bytes that the owner had sent before. The owner may retransmit although nothing was lost. */
  readonly repeated: number;
  /** Segments that did not arrive. */
  readonly lost: number;
  readonly segments: number;
}

interface Sent {
  readonly atUs: number;
  readonly start: number;
  /** Sequence number after the last byte. */
  readonly end: number;
}

interface Judged {
  readonly fromUs: number;
  readonly untilUs: number;
}

interface FlowSendings {
  /** Segments with bytes that had not been sent before. */
  readonly fresh: Sent[];
  readonly all: Sent[];
  highest: number | undefined;
  repeated: number;
}

/**
 * `atOwner` and `atClient` contain the packets that were captured where the owner sends and where the client receives,
 * in order of time. `ownerPrivate` is the source address at the owner, and `publicAddress` the source address at the
 * client. Segments that were sent in the first `headMs` or the last `tailMs` of the client's capture are ignored: a
 * capture misses some packets in its first millisecond, and the last segments may still be in transit.
 */
export function flowDelays(options: {
  readonly atOwner: Iterable<CapturedPacket>;
  readonly atClient: Iterable<CapturedPacket>;
  readonly ownerPrivate: string;
  readonly publicAddress: string;
  readonly headMs: number;
  readonly tailMs: number;
}): FlowDelay[] {
  const sendings = collectSendings(options.atOwner, options.ownerPrivate);
  const arrivals = collectArrivals(options.atClient, options.publicAddress);
  const judged = { fromUs: arrivals.firstUs + options.headMs * 1000, untilUs: arrivals.lastUs - options.tailMs * 1000 };
  return [...sendings].map(([flow, flowSendings]) =>
    judge(flow, flowSendings, arrivals.byFlow.get(flow) ?? [], judged),
  );
}

function collectSendings(packets: Iterable<CapturedPacket>, source: string): Map<string, FlowSendings> {
  const byFlow = new Map<string, FlowSendings>();
  for (const packet of packets) {
    const segment = packet.tcp;
    if (packet.source !== source || segment === undefined || segment.payloadBytes <= 0 || segment.rst) continue;
    const flow = flowName(packet, segment);
    const known = byFlow.get(flow) ?? { fresh: [], all: [], highest: undefined, repeated: 0 };
    byFlow.set(flow, known);
    const end = (segment.sequence + segment.payloadBytes) >>> 0;
    const sent = { atUs: packet.atUs, start: segment.sequence, end };
    known.all.push(sent);
    if (known.highest !== undefined && distance(known.highest, segment.sequence) < 0) known.repeated++;
    if (known.highest !== undefined && distance(known.highest, end) <= 0) continue;
    known.highest = end;
    known.fresh.push(sent);
  }
  return byFlow;
}

interface Arrival {
  readonly atUs: number;
  readonly start: number;
  readonly end: number;
}

function collectArrivals(
  packets: Iterable<CapturedPacket>,
  source: string,
): { byFlow: Map<string, Arrival[]>; firstUs: number; lastUs: number } {
  const byFlow = new Map<string, Arrival[]>();
  let firstUs = Number.POSITIVE_INFINITY;
  let lastUs = 0;
  for (const packet of packets) {
    const segment = packet.tcp;
    firstUs = Math.min(firstUs, packet.atUs);
    lastUs = packet.atUs;
    if (packet.source !== source || segment === undefined || segment.payloadBytes <= 0) continue;
    const flow = flowName(packet, segment);
    const arrivals = byFlow.get(flow) ?? [];
    byFlow.set(flow, arrivals);
    arrivals.push({
      atUs: packet.atUs,
      start: segment.sequence,
      end: (segment.sequence + segment.payloadBytes) >>> 0,
    });
  }
  return { byFlow, firstUs, lastUs };
}

function judge(flow: string, sendings: FlowSendings, arrivals: readonly Arrival[], judged: Judged): FlowDelay {
  let longestDelayMs = 0;
  let sentAtUs = 0;
  let next = 0;
  let held: number | undefined;
  let heldSinceUs = 0;
  const early: Arrival[] = [];
  for (const sent of sendings.fresh) {
    if (sent.atUs > judged.untilUs) break;
    if (sent.atUs < judged.fromUs) continue;
    while ((held === undefined || distance(held, sent.end) > 0) && next < arrivals.length) {
      const arrival = arrivals[next++] as Arrival;
      // There is no gap before the first byte that arrives.
      if (held === undefined || distance(held, arrival.start) <= 0) held = furthest(held, arrival, early);
      else early.push(arrival);
      heldSinceUs = arrival.atUs;
    }
    const arrived = held !== undefined && distance(held, sent.end) <= 0;
    const delayMs = ((arrived ? heldSinceUs : judged.untilUs) - sent.atUs) / 1000;
    if (arrived && heldSinceUs < sent.atUs) continue;
    if (delayMs <= longestDelayMs) continue;
    longestDelayMs = delayMs;
    sentAtUs = sent.atUs;
  }
  const lost = countLost(sendings.all, arrivals, judged);
  return { flow, longestDelayMs, sentAtUs, repeated: sendings.repeated, lost, segments: sendings.all.length };
}

/** The network does not split or merge segments, so every segment that arrives was sent in this form. */
function countLost(sent: readonly Sent[], arrivals: readonly Arrival[], judged: Judged): number {
  const ways = new Map<string, number>();
  const count = (segment: { readonly start: number; readonly end: number }, change: number) => {
    const key = `${segment.start} ${segment.end}`;
    ways.set(key, (ways.get(key) ?? 0) + change);
  };
  for (const segment of sent) if (segment.atUs >= judged.fromUs && segment.atUs <= judged.untilUs) count(segment, 1);
  for (const arrival of arrivals) count(arrival, -1);
  return [...ways.values()].reduce((lost, missing) => lost + Math.max(0, missing), 0);
}

/** Returns the end of the data without gaps, after `arrival` and the earlier out-of-order segments were added. */
function furthest(held: number | undefined, arrival: Arrival, early: Arrival[]): number {
  let end = held === undefined || distance(held, arrival.end) > 0 ? arrival.end : held;
  for (let index = early.findIndex((one) => distance(end, one.start) <= 0); index >= 0;) {
    const [joined] = early.splice(index, 1);
    if (joined !== undefined && distance(end, joined.end) > 0) end = joined.end;
    index = early.findIndex((one) => distance(end, one.start) <= 0);
  }
  return end;
}

function flowName(packet: CapturedPacket, segment: CapturedSegment): string {
  return `${packet.destination}:${segment.destinationPort} > ${segment.sourcePort}`;
}

/**
 * Returns the distance from `from` to `to` in sequence space (RFC 9293, 3.4). It is negative if `to` precedes `from`.
 */
function distance(from: number, to: number): number {
  return (to - from) | 0;
}
