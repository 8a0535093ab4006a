/** Tests a verdict about a sample against all sockets of the address, and finds the others to which it applies. Pure. */
import { unreadDataOf } from "../../core/flow/signs.ts";
import type { TcpSocket } from "../../host/kernel/sockets/sock-diag-codec.ts";
import type { SocketRow } from "../../host/kernel/sockets/socket-row.ts";
import { answerMs, fewClients, retries, stalledShareMin, workingMs } from "./lost-replies.ts";

export interface Confirmation {
  /** Takes each followed socket, with tcp_info. */
  visit(row: SocketRow): void;
  confirmed(): TcpSocket[];
}

/** Limits the sockets that one search keeps in memory. The next search finds the remaining ones. */
const foundMax = 50_000;

/** A server does not hang if it has served any client outside the sample. */
export function confirmHung(blamed: readonly TcpSocket[], hungMs: number, movedAgoMs: number): Confirmation {
  const ports = new Set(blamed.map(({ localPort }) => localPort));
  const cookies = new Set(blamed.map(({ cookie }) => cookie));
  const waiting: TcpSocket[] = [];
  return {
    visit(row) {
      if (!ports.has(row.localPort)) return;
      const hasUnread = unreadDataOf(row) > 0;
      // Without the server, the kernel still sends what is in its queue, and completes handshakes.
      const hasWritten = row.sentAgoMs < hungMs && row.unsentBytes === 0;
      const hasRead = row.receivedAgoMs < hungMs && !hasUnread;
      if (row.inode !== 0 && (hasWritten || hasRead)) ports.delete(row.localPort);
      else if (hasUnread && waiting.length < foundMax && (row.receivedAgoMs <= movedAgoMs || cookies.has(row.cookie)))
        waiting.push(row.toSocket());
    },
    confirmed: () => waiting.filter(({ localPort }) => ports.has(localPort)),
  };
}

/**
 * Finds the sockets whose replies are lost.
 * @param suspectedAgoMs how long the replies have been going through the holder
 */
export function confirmLost(blamed: readonly TcpSocket[], suspectedAgoMs: number): Confirmation {
  const clients = new Set(blamed.map(({ remote }) => remote));
  const cookies = new Set(blamed.map(({ cookie }) => cookie));
  const wayOf = ({ remote, localPort }: Pick<TcpSocket, "remote" | "localPort">): string => `${remote} ${localPort}`;
  const stalled = [...blamed];
  const reached = new Set<string>();
  let working = 0;
  return {
    visit(row) {
      if (row.unsentBytes === 0 && row.sentAgoMs <= workingMs) {
        working++;
        if (reached.size < foundMax) reached.add(wayOf(row));
      }
      const hasTriedHolder =
        row.unanswered > retries.min && row.sentAgoMs >= answerMs && row.sentAgoMs < suspectedAgoMs;
      if (!hasTriedHolder || stalled.length >= foundMax || cookies.has(row.cookie)) return;
      if (clients.size > fewClients || clients.has(row.remote)) stalled.push(row.toSocket());
    },
    confirmed() {
      const isCommon = stalled.length >= stalledShareMin * working;
      const isCertain = ({ cookie, unanswered = 0 }: TcpSocket): boolean =>
        cookies.has(cookie) && unanswered >= retries.certain;
      return stalled.filter((socket) => isCertain(socket) || (isCommon && !reached.has(wayOf(socket))));
    },
  };
}
