import { SocketRow } from "../../../../src/host/kernel/sockets/socket-row.ts";

/** An answer of the kernel about an established IPv4 socket, with tcp_info. */
export function rowOf(
  cookie: number,
  { port = 80, client = 1, unread = 0, unanswered = 0, sentAgoMs = 60_000, receivedAgoMs = 60_000 } = {},
): SocketRow {
  const view = new DataView(new ArrayBuffer(256));
  view.setUint32(0, 0x0201_0000 + unanswered);
  view.setUint16(4, port);
  view.setUint32(24, 0x0a00_0200 + client);
  const byOffset = { 44: cookie, 56: unread, 60: unanswered, 68: 1, 72: 0x2_00b8, 120: sentAgoMs, 128: receivedAgoMs };
  for (const [offset, value] of Object.entries(byOffset)) view.setUint32(Number(offset), value, true);
  return new SocketRow().moveTo(view, 0, view.byteLength);
}
