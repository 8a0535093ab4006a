/** Decides which of the kernel's sockets and tracking entries are open connections of an address. */

import type { IpAddress } from "../../core/flow/address.ts";
import {
  type ConntrackRecord,
  type FlowScope,
  isEndedConnection,
  isExternal,
  isTranslated,
} from "../../core/flow/observe.ts";
import { isSelected } from "../../core/flow/port.ts";
import type { TcpSocket, TcpSocketName } from "../kernel/sockets/sock-diag-codec.ts";
import type { SocketList, SocketView } from "../kernel/sockets/socket-list.ts";
import type { SocketRow } from "../kernel/sockets/socket-row.ts";
import type { ServedAddress } from "./served-address.ts";

/** The TCP connections of one address. */
export interface TcpConnections {
  readonly sockets: readonly TcpSocket[];
  /** Those that the host's NAT passes on, for example to a container. None of them ends at one of the sockets. */
  readonly translated: readonly ConntrackRecord[];
}

/** Open connections with external peers. Only one call may run at a time. */
export interface OpenConnections {
  /**
   * Includes half-open and half-closed connections, but not those that this host is still trying to open, nor those that
   * it has opened since the address moved away.
   * @param visit gets the sockets with tcp_info. It may get some that the result leaves out.
   */
  sockets(address: ServedAddress, visit?: (row: SocketRow) => void): Promise<SocketList>;
  /** Reads sockets again that the last listing has visited, except those that it has left out. */
  lookUp(own: IpAddress, sockets: readonly TcpSocketName[], visit: (row: SocketRow) => void): void;
  /** TCP connections whose addresses this host translates, except those that end at one of the sockets. */
  translated(address: ServedAddress, sockets: SocketList): Promise<readonly ConntrackRecord[]>;
}

export function isOpen(socket: SocketView, flowScope: FlowScope): boolean {
  const { local, remote, state } = socket;
  const owner = flowScope.owned.get(local);
  if (owner === undefined) return false;
  // No flow, but it ends when the host gives up an address that it has itself. Both of its sockets are here, and one counts.
  if (remote === local && owner.address === local)
    return state === "ESTABLISHED" && socket.localPort <= socket.remotePort;
  if (hasEnded(socket) || state === "SYN_SENT" || state === "LISTEN") return false;
  return isExternal(remote, owner, flowScope) && isSelected(owner.ports, "tcp", socket.localPort);
}

/** In FIN_WAIT2 the peer has acknowledged everything. If the process has closed the socket, it takes no more data either. */
export function hasEnded({ state, inode }: Pick<TcpSocket, "state" | "inode">): boolean {
  return state === "TIME_WAIT" || state === "CLOSE" || (state === "FIN_WAIT2" && inode === 0);
}

export function isOpenTranslation(record: ConntrackRecord): boolean {
  return isTranslated(record) && record.tcpState !== "NONE" && !isEndedConnection(record);
}
