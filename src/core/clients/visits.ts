/** What the two hosts of a move know about its clients. A *visit* is the traffic of one sender to one port of an address. */
import type { IpAddress } from "../flow/address.ts";
import type { Port } from "../flow/port.ts";
import { fnv1a32 } from "../flow/shard.ts";

export interface Visit {
  readonly client: IpAddress;
  readonly port: Port;
}

/**
 * Stands for all senders, because most clients of a public service come only once. The source has served it at a port with a stream
 * of different clients. It fails at the target if several senders do, and none is answered.
 */
export const anybody = "0.0.0.0" as IpAddress;

export interface ServedVisit extends Visit {
  /** The connection has ended in the last minute or two. */
  readonly hasEnded?: boolean;
}

export const keyOfVisit = ({ client, port }: Visit): string => `${client} ${port}`;

/**
 * - `asked`: a SYN or a datagram has come from the network, and not from a peer.
 * - `entered`, `admitted`: a datagram was before the host's input firewall, and behind it.
 * - `refused`: the host has reset a SYN, or offered it to a peer for lack of a listener.
 * - `answered`: the host has sent a SYN-ACK or a datagram, or passed the SYN on to another server.
 * - `completed`: the client has sent the last packet of a handshake.
 *
 * Readers keep this order, so that they miss no answer to a packet that they have seen.
 */
export const visitEvents = ["asked", "entered", "refused", "admitted", "answered", "completed"] as const;
export type VisitEvent = (typeof visitEvents)[number];

/** A visit with the monotonic time of the last event of each kind. */
export interface NotedVisit extends Visit {
  readonly atMs: { readonly asked: number } & Partial<Readonly<Record<VisitEvent, number>>>;
}

export const fates = ["pending", "refused", "unanswered"] as const;
export type Fate = (typeof fates)[number];

export interface FailedVisit extends Visit {
  readonly fate: Fate;
}

export interface TargetReport {
  /** Any sender has come to a watched port. */
  readonly wasAsked: boolean;
  readonly hasServed: boolean;
  /** Includes strangers, because only the source can tell them from clients. */
  readonly failures: readonly FailedVisit[];
}

/**
 * - `early`: the address has not moved, or clients have had no time to arrive.
 * - `expecting`: clients came until just now, so the next one is worth a short wait.
 * - `judging`: only clients that have arrived are worth a wait.
 * - `late`: nothing is.
 */
export const stages = ["early", "expecting", "judging", "late"] as const;

/**
 * - `recent`: the network may still be learning of the move.
 * - `lasting`: it has had enough time, and clients still arrive.
 * - `ceased`: none arrives any more, perhaps only because none tries.
 */
export const strayKinds = ["recent", "lasting", "ceased"] as const;

/** A port at which new clients have arrived at the source after the move. */
export interface Stray {
  readonly port: Port;
  readonly kind: (typeof strayKinds)[number];
}

export interface SourceReport {
  readonly stage: (typeof stages)[number];
  /** The visits that the source has served. */
  readonly known: readonly Visit[];
  readonly strays: readonly Stray[];
}

/** The most visits in one list of a report. */
export const reportedVisitsMax = 128;

/** The ports take turns. Both hosts prefer the clients with the lowest hashes, so their samples overlap as far as possible. */
export function sampleOf<V extends Visit>(visits: Iterable<V>): V[] {
  const hashed = Array.from(visits, (visit) => ({
    visit,
    hash: visit.client === anybody ? -1 : fnv1a32(keyOfVisit(visit)),
  }));
  hashed.sort((one, other) => one.hash - other.hash);
  return [...Map.groupBy(hashed, ({ visit }) => visit.port).values()]
    .flatMap((ofPort) => ofPort.slice(0, reportedVisitsMax).map(({ visit }, rank) => ({ visit, rank })))
    .sort((one, other) => one.rank - other.rank)
    .slice(0, reportedVisitsMax)
    .map(({ visit }) => visit);
}
