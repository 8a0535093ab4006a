/** Finds the SSH connections through which the operator has started this process. */
import { parseIpAddress } from "../../core/flow/address.ts";
import type { SocketEnds } from "../../core/flow/observe.ts";
import { lineageOf, variableOf } from "../kernel/processes.ts";
import { openSockDiag } from "../kernel/sockets/sock-diag.ts";
import { findTcpSocket } from "../kernel/sockets/socket-scan.ts";

/** Reads the value of SSH_CONNECTION. Undefined for a link-local address, which never moves. Pure. */
export function parseLogin(text: string): SocketEnds | undefined {
  const [, client = "", clientPort, server = "", serverPort] = /^(\S+) (\d{1,5}) (\S+) (\d{1,5})$/.exec(text) ?? [];
  const [remote, local] = [client, server].map(parseIpAddress);
  return remote && local && { remote, remotePort: Number(clientPort), local, localPort: Number(serverPort) };
}

/**
 * sudo and su remove the variable, so the ancestors' environments count too. tmux keeps it after the login has ended, so the
 * connection must still be open.
 * @throws KernelError
 */
export function findOwnLogins(): SocketEnds[] {
  const texts = new Set(lineageOf(process.pid).flatMap((pid) => variableOf(pid, "SSH_CONNECTION") ?? []));
  if (texts.size === 0) return [];
  using diag = openSockDiag();
  return [...texts]
    .flatMap((text) => parseLogin(text) ?? [])
    .filter((login) => findTcpSocket(diag, login, 0)?.state === "ESTABLISHED");
}
