/** Turns two successive samples of a connection into the signs that the judges read. */
import type { IpAddress } from "./address.ts";

export interface SocketProgress {
  readonly cookie: bigint;
  /** Retransmissions or probes in a row that the peer has not answered. */
  readonly unanswered: number;
  /** Bytes that this end has received, and that the peer has acknowledged. */
  readonly bytes: bigint;
  /** Segments from the peer, including duplicates: all, and those with data. */
  readonly segments: number;
  readonly dataSegments: number;
  readonly unreadBytes: number;
  /** Written by the server, and not acknowledged yet. */
  readonly unsentBytes?: number;
  readonly localPort?: number;
  readonly state?: string | undefined;
  /** Since the last segment with new data. */
  readonly dataAgoMs?: number;
  /** Since data or an acknowledgement last arrived, and since data was last sent or received. */
  readonly heardAgoMs?: number;
  readonly silentMs?: number;
}

export interface Queues {
  readonly unreadBytes: number;
  /** Written by the server, and not acknowledged yet. */
  readonly unsentBytes: number;
  /** Retransmissions or probes in a row that the client has not answered. */
  readonly unanswered: number;
}

/** What has happened since the last sample. */
export interface Changes {
  /** The server has read or written. */
  readonly isServed: boolean;
  /** The client has sent new data or has acknowledged some. */
  readonly advances: boolean;
  /** The client has sent only data that the socket already had. */
  readonly repeats: boolean;
  /** `repeats` comes from the counters of a whole container, so another client may have caused it. */
  readonly isGuess?: boolean;
  /** Since the client last sent a packet, if this sample shows that. */
  readonly sentAgoMs?: number | undefined;
}

export interface Signs extends Queues, Changes {
  readonly id: bigint | number;
  readonly client: IpAddress;
  /** The server's port at the floating address. Undefined if this host has opened the connection. */
  readonly port: number | undefined;
}

export const noChanges: Changes = { isServed: false, advances: false, repeats: false };

/** In these states the client has not sent its FIN, which counts as an unread byte. */
const receivingStates = ["ESTABLISHED", "FIN_WAIT1", "FIN_WAIT2"];
/** With less unread data, a socket's window is still open. */
const closedWindowBytes = 60_000;

export function unreadDataOf({
  state = "ESTABLISHED",
  unreadBytes,
}: Pick<SocketProgress, "state" | "unreadBytes">): number {
  return receivingStates.includes(state) ? unreadBytes : Math.max(0, unreadBytes - 1);
}

export function changesOfSocket(before: SocketProgress | undefined, now: SocketProgress): Changes {
  if (before === undefined) return { ...noChanges, sentAgoMs: now.dataAgoMs };
  const movedBytes = Number(now.bytes - before.bytes);
  const queued = ({ unreadBytes, unsentBytes = 0 }: SocketProgress): number => unreadBytes - unsentBytes;
  return {
    isServed: movedBytes !== queued(now) - queued(before),
    advances: movedBytes > 0,
    // A client also repeats a byte while this end's window is closed.
    repeats: movedBytes === 0 && now.dataSegments !== before.dataSegments && now.unreadBytes === 0,
    sentAgoMs: now.segments !== before.segments ? 0 : now.dataAgoMs,
  };
}

/** /proc has no counters for a container's socket, so those of the whole container and the tracking entry stand in. */
export interface ContainerHints {
  /** The container has sent new data, and has received data twice, since the last sample. */
  readonly sends: boolean;
  readonly getsRepeats: boolean;
  /** A packet of the connection has passed within a second. */
  readonly isRecent: boolean;
  /** No packet has passed for at least this long. */
  readonly silentMs: number;
}

export function changesInContainer(before: Queues | undefined, now: Queues, hints: ContainerHints): Changes {
  if (before === undefined) return { ...noChanges, sentAgoMs: hints.silentMs };
  const hasSent = now.unreadBytes > before.unreadBytes || (hints.isRecent && now.unreadBytes >= closedWindowBytes);
  const flows = hints.isRecent && hints.sends && now.unanswered === 0;
  return {
    isServed:
      now.unreadBytes < before.unreadBytes || now.unsentBytes > before.unsentBytes || (flows && now.unreadBytes === 0),
    advances: flows || now.unsentBytes < before.unsentBytes,
    repeats: hints.getsRepeats && now.unanswered > 0,
    isGuess: true,
    sentAgoMs: hasSent ? 0 : undefined,
  };
}
