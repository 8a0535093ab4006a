/**
 * The tracking entry for a connection that is older than tracking. Without one, the kernel takes a first FIN or reset for
 * an invalid packet, and reports the end of the connection late or never.
 */
import { type ConntrackRecord, type FlowScope, observeSocket, reversed, type SocketRecord } from "./observe.ts";

export type SocketEntry = Pick<ConntrackRecord, "protocol" | "original" | "reply">;

/** Undefined unless the socket is an open flow. The peer has opened a connection at a port with a listener. */
export function entryOfSocket(
  socket: SocketRecord,
  flowScope: FlowScope,
  listenerPorts: ReadonlySet<number>,
): SocketEntry | undefined {
  if (observeSocket(socket, flowScope)?.state !== "open") return undefined;
  const { local: source, localPort: sourcePort, remote: destination, remotePort: destinationPort } = socket;
  const sent = { source, sourcePort, destination, destinationPort };
  const original = listenerPorts.has(sourcePort) ? reversed(sent) : sent;
  return { protocol: "tcp", original, reply: reversed(original) };
}
