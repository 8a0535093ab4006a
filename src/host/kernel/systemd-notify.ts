/** Tells systemd that a service has started, as sd_notify(3) does. Node.js has no Unix datagram sockets. */
import type { Logger } from "../../runtime/log.ts";
import { addressFamily, KernelSocket, socketType } from "./libc.ts";

/** Does nothing unless systemd waits for the message. Programs that the service starts later don't inherit the socket's name. */
export function notifyReady(log: Pick<Logger, "warn">, env: NodeJS.ProcessEnv = process.env): void {
  const name = env["NOTIFY_SOCKET"];
  if (!name) return;
  delete env["NOTIFY_SOCKET"];
  using socket = new KernelSocket("socket to systemd", addressFamily.unix, socketType.datagram, 0);
  const errno = socket.send(Buffer.from("READY=1"), socketAddress(name));
  if (errno !== undefined) log.warn({ socket: name, errno }, "could not tell systemd that the service has started");
}

/** struct sockaddr_un. A name that begins with @ is in the abstract namespace. */
function socketAddress(name: string): Uint8Array {
  return Buffer.concat([Uint8Array.of(addressFamily.unix, 0), Buffer.from(name.replace(/^@/, "\0"))]);
}
