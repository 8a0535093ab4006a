/** Judges the process at the other end of a unix socket. */
import type { Socket } from "node:net";
import { peerCredentials } from "../libc.ts";
import { mayConfigureNetwork, uidOf } from "../processes.ts";

/** Whether it may configure the network. If /proc does not show it, as in a container, its user decides. */
export function isPeerPrivileged(socket: Socket): boolean {
  // Node.js has no public way to the descriptor.
  const { pid, uid } = peerCredentials((socket as Socket & { _handle: { fd: number } })._handle.fd);
  // With another user, the process has started a setuid program, or its id has gone to another process.
  return uidOf(pid) === uid ? mayConfigureNetwork(pid) : uid === 0 || uid === process.geteuid?.();
}
