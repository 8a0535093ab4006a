/** Visits TCP sockets without an object for each, so the kernel's own work is nearly all that a listing costs. */
import { familyOf, type IpAddress } from "../../../core/flow/address.ts";
import type { SocketEnds, SocketRecord, TcpSocketState } from "../../../core/flow/observe.ts";
import { KernelError } from "../kernel-error.ts";
import { concatBytes } from "../netlink/attributes.ts";
import type { NetlinkSocket, PayloadVisitor } from "../netlink/netlink.ts";
import { connectionStates, isAbsent, openSockDiag } from "./sock-diag.ts";
import {
  answerBytes,
  destroyRequest,
  localAddressFilter,
  lookUpRequest,
  scanRequest,
  sockDiagMessage,
  type TcpSocketName,
} from "./sock-diag-codec.ts";
import { SocketRow } from "./socket-row.ts";

export interface ScanQuery {
  readonly localAddress?: IpAddress;
  /** All but CLOSE and LISTEN by default. */
  readonly states?: readonly TcpSocketState[];
  /** The rows have tcp_info, which doubles the kernel's work. */
  readonly withInfo?: boolean;
}

/**
 * Each step visits up to a few hundred sockets. The caller may pause between steps, or leave. The order is that of the kernel's
 * hash table, so the first sockets are a random sample that stays the same.
 */
export function* scanTcpSockets(query: ScanQuery, visit: (row: SocketRow) => void): Generator<void, void> {
  const { localAddress, states = connectionStates, withInfo = false } = query;
  const filters = localAddress === undefined ? [] : [localAddressFilter(localAddress)];
  const request = concatBytes([scanRequest(states, withInfo), ...filters]);
  using netlink = openSockDiag();
  yield* netlink.scan(sockDiagMessage.bothFamilies, request, "list TCP sockets", asRows(visit));
}

/** Visits those of the sockets that still exist, with tcp_info. The size of the kernel's table does not matter. */
export function lookUpTcpSockets(
  netlink: NetlinkSocket,
  sockets: readonly TcpSocketName[],
  visit: (row: SocketRow) => void,
): void {
  const operation = "read TCP sockets";
  for (const errno of netlink.requestEach(
    sockDiagMessage.byFamily,
    sockets.map(lookUpRequest),
    operation,
    asRows(visit),
  ))
    if (errno !== undefined && !isAbsent(errno)) throw new KernelError(operation, errno);
}

/** INET_DIAG_NOCOOKIE */
const anyCookie = 2n ** 64n - 1n;

/** The socket that has these ends, also in TIME_WAIT. It is unbound or bound to `device`. */
export function findTcpSocket(netlink: NetlinkSocket, ends: SocketEnds, device: number): SocketRecord | undefined {
  const { local, localPort, remote, remotePort } = ends;
  const name = { local, localPort, remote, remotePort, socketFamily: familyOf(local), device, cookie: anyCookie };
  const operation = "read a TCP socket";
  let found: SocketRecord | undefined;
  const take = asRows(({ state, cookie }) => {
    // Without such a connection, the kernel answers with the port's listener.
    if (state !== "LISTEN") found = { local, localPort, remote, remotePort, state, cookie };
  });
  const [errno] = netlink.requestEach(sockDiagMessage.byFamily, [destroyRequest(name)], operation, take);
  if (errno !== undefined && !isAbsent(errno)) throw new KernelError(operation, errno);
  return found;
}

function asRows(visit: (row: SocketRow) => void): PayloadVisitor {
  const row = new SocketRow();
  return (view, start, end) => {
    if (end - start >= answerBytes) visit(row.moveTo(view, start, end));
  };
}
