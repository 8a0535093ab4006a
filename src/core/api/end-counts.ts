/**
 * Calculates with the counts of who ended a drain's TCP connections, and how. The kernel shows which end sent the first FIN or
 * reset. It does not show why: it closes the sockets of a killed server like those of one that has finished its work.
 */

import type { TcpSocketState } from "../flow/observe.ts";
import { type EndCounts, type EndKind, endKinds } from "./remap.ts";

export function endCountsOf(count: (kind: EndKind) => number): EndCounts {
  return Object.fromEntries(endKinds.map((kind) => [kind, count(kind)])) as Record<EndKind, number>;
}

export const noEnds: EndCounts = endCountsOf(() => 0);

export function sumOfEnds(counts: EndCounts): number {
  return endKinds.reduce((sum, kind) => sum + counts[kind], 0);
}

/** Who has closed first, if a socket's state shows that. */
export const closerOfState: Readonly<Partial<Record<TcpSocketState, EndKind>>> = {
  FIN_WAIT1: "closedByServer",
  FIN_WAIT2: "closedByServer",
  CLOSING: "closedByServer",
  TIME_WAIT: "closedByServer",
  CLOSE_WAIT: "closedByClient",
  LAST_ACK: "closedByClient",
};

/**
 * Takes out the connections that baton or a timeout has ended. Their resets look like the server's. A cut of a translated
 * connection may provoke the client's first.
 */
export function withoutOwnResets(counts: EndCounts, own: number): EndCounts {
  return reduced(counts, own, ["resetByServer", "resetByClient"]);
}

/** Keeps the sum within the number of connections that have ended. A half-closed one has sent its FIN, but is still open. */
export function limitedTo(counts: EndCounts, ended: number): EndCounts {
  return reduced(counts, sumOfEnds(counts) - ended, endKinds);
}

/**
 * Makes an agent's count of interrupted connections agree with the other counts. It includes each reset by the server, and
 * otherwise only connections that the server has closed. Agents up to version 0.6.0 don't report `ended`.
 */
export function interruptedOf(counted: number, closed: number, ended: EndCounts | undefined): number {
  if (ended === undefined) return Math.min(counted, closed);
  return Math.min(Math.max(counted, ended.resetByServer), ended.resetByServer + ended.closedByServer);
}

function reduced(counts: EndCounts, excess: number, order: readonly EndKind[]): EndCounts {
  const rest = { ...counts };
  let left = Math.max(0, excess);
  for (const kind of order) {
    const taken = Math.min(left, rest[kind]);
    rest[kind] -= taken;
    left -= taken;
  }
  return rest;
}
