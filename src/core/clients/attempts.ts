/**
 * What a host knows about the new connections of an address. An *attempt* is a new TCP connection or UDP flow.
 *
 * - The host has *answered* it if its server has sent data from that address, or keeps the connection open.
 * - It has *failed* if the host has dropped it, rejected it, or closed it without data.
 * - A handshake or a connection that its sender abandons is neither.
 */
import type { IpAddress } from "../flow/address.ts";
import type { Port } from "../flow/port.ts";
import { fnv1a32 } from "../flow/shard.ts";

/** A sender at one of the address's ports. */
export interface Sender {
  readonly sender: IpAddress;
  readonly port: Port;
}

export interface Attempt extends Sender {
  /** Tells it from the other attempts that the kernel has. */
  readonly id: string;
}

/** What the kernel's sets have about one address at one moment (src/host/dataplane/nft/attempt-rules.ts). */
export interface AttemptNotes {
  /** For each port, the attempts that got data. The kernel forgets the counter of a quiet port. */
  readonly answered: ReadonlyMap<Port, number>;
  /** SYNs and datagrams without an answer so far. */
  readonly waiting: readonly Attempt[];
  /** Attempts that the host has lately reset, or closed without data. */
  readonly rejected: readonly Attempt[];
  /** Complete handshakes, after which the server has sent no data, and neither end has closed. */
  readonly open: readonly Attempt[];
  /** The kernel has had no room for further failures. */
  readonly isOverflowing: boolean;
  /** Time since the last SYN, or the last datagram at a watched port. */
  readonly reachedAgoMs: number | undefined;
}

export interface SenderCount {
  readonly sender: IpAddress;
  readonly count: number;
}

/** The latest attempts at one port. */
export interface PortCounts {
  readonly port: Port;
  /** The time that the counts cover. */
  readonly countedMs: number;
  readonly answered: number;
  readonly failed: number;
  /** Those of the failed ones that were reset or closed. The others got no answer. */
  readonly rejected: number;
  /** Attempts without an answer that are too young to have failed. */
  readonly waiting: number;
  /** Connections without data that are too young to count as answered. */
  readonly open: number;
  /** Time since the failures began. It is 0 once a run of answers has ended them. */
  readonly failingMs: number;
  readonly hasListener: boolean;
  /** The senders with the most failures, at most {@link failingSendersMax}. */
  readonly failing: readonly SenderCount[];
}

export const failingSendersMax = 16;
/** The ports of an address share this number of served senders. */
export const servedSendersMax = 256;

/**
 * - `recent`: the network may still be learning of the move.
 * - `lasting`: it has had enough time, and clients still arrive.
 * - `ceased`: none arrives any more, perhaps only because none tries.
 */
export const arrivalStates = ["recent", "lasting", "ceased"] as const;

/** A host's counts for one address, since its watch began. */
export interface AttemptCounts {
  /** A sender's packet has come. */
  readonly reached: boolean;
  /** These two are totals of all ports. */
  readonly answered: number;
  readonly failed: number;
  /** More attempts have lately failed than the host could count. */
  readonly isOverflowing: boolean;
  /** Only the ports that have had attempts. */
  readonly ports: readonly PortCounts[];
}

/** The most frequent senders. Among equals, all hosts prefer the same ones, so that their lists overlap. */
export function topSenders(counts: Iterable<SenderCount>, countMax: number): SenderCount[] {
  const sums = new Map<IpAddress, number>();
  for (const { sender, count } of counts) sums.set(sender, (sums.get(sender) ?? 0) + count);
  return Array.from(sums, ([sender, count]) => ({ sender, count, hash: fnv1a32(sender) }))
    .sort((one, other) => other.count - one.count || one.hash - other.hash)
    .slice(0, countMax)
    .map(({ sender, count }) => ({ sender, count }));
}

export function sumOf<Item>(items: readonly Item[], numberOf: (item: Item) => number): number {
  return items.reduce((sum, item) => sum + numberOf(item), 0);
}
