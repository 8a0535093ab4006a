/**
 * Counts the old connections that have timed out (SPEC R21): one listing shows them unanswered, and a later one no longer
 * has them. A connection may also have recovered and closed in between. Connection tracking shows that.
 */

import type { IpAddress } from "../../core/flow/address.ts";
import { type ConntrackRecord, socketEnds } from "../../core/flow/observe.ts";
import { type EntryTimeouts, isOverdue } from "../../core/flow/progress.ts";
import type { TcpSocket } from "../kernel/sockets/sock-diag-codec.ts";
import type { SocketList, SocketView } from "../kernel/sockets/socket-list.ts";

export interface TimeoutsParts {
  /** Calls `visit` for each tracking entry of a TCP connection of the private address. */
  eachEntry(own: IpAddress, visit: (record: ConntrackRecord) => void): Promise<void>;
  entryTimeouts(): EntryTimeouts;
}

/** One retransmission is ordinary loss. */
const unansweredMin = 2;

/** The timeouts of one drain. */
export class Timeouts {
  readonly #own: IpAddress;
  readonly #parts: TimeoutsParts;
  /** Connections that were unanswered in the last listing, by their ends. */
  #sockets: Set<string> = new Set();
  #translated: ReadonlySet<string> = new Set();
  #count = 0;

  constructor(own: IpAddress, parts: TimeoutsParts) {
    this.#own = own;
    this.#parts = parts;
  }

  get count(): number {
    return this.#count;
  }

  /** `reset`: those of the sockets that this agent has just reset. */
  async noteSockets(sockets: SocketList, reset: readonly TcpSocket[]): Promise<void> {
    const before = this.#sockets;
    this.#sockets = new Set(sockets.filter(isUnanswered).map(socketEnds));
    this.noteReset(reset);
    if (before.size === 0) return;
    const remaining = sockets.filter((socket) => before.has(socketEnds(socket)));
    await this.#countEnded(before, remaining.map(socketEnds));
  }

  noteReset(sockets: readonly TcpSocket[]): void {
    if (this.#sockets.size > 0) for (const socket of sockets) this.#sockets.delete(socketEnds(socket));
  }

  /** The entry of a connection that has timed out in silence stays for minutes. It counts when the kernel removes it. */
  async noteTranslated(records: readonly ConntrackRecord[]): Promise<void> {
    const before = this.#translated;
    if (records.length === 0 && before.size === 0) return;
    const timeouts = this.#parts.entryTimeouts();
    const waiting = records.filter(({ unacknowledged }) => unacknowledged !== undefined);
    const isLate = (record: ConntrackRecord) =>
      before.has(this.#endsOf(record)) || (record.tcpState === "ESTABLISHED" && isOverdue(record, timeouts));
    this.#translated = new Set(waiting.filter(isLate).map(this.#endsOf));
    if (before.size > 0) await this.#countEnded(before, records.map(this.#endsOf));
  }

  async #countEnded(unanswered: ReadonlySet<string>, open: readonly string[]): Promise<void> {
    const ended = new Set(unanswered);
    for (const ends of open) ended.delete(ends);
    if (ended.size === 0) return;
    await this.#parts.eachEntry(this.#own, (record) => {
      if (hasClosed(record)) ended.delete(this.#endsOf(record));
    });
    this.#count += ended.size;
  }

  /** The ends on the wire, as {@link socketEnds} writes them. */
  readonly #endsOf = ({ original, reply }: ConntrackRecord): string => {
    const { source, sourcePort, destination, destinationPort } = original.destination === this.#own ? original : reply;
    return socketEnds({ local: destination, localPort: destinationPort, remote: source, remotePort: sourcePort });
  };
}

/** A handshake that is never completed may be a scan. */
function isUnanswered({ state, unanswered = 0 }: SocketView): boolean {
  return state !== "SYN_RECV" && unanswered >= unansweredMin;
}

/** One end has closed or both, and they have acknowledged everything. */
function hasClosed({ tcpState, unacknowledged }: ConntrackRecord): boolean {
  return (tcpState === "TIME_WAIT" || tcpState === "CLOSE_WAIT") && unacknowledged === undefined;
}
