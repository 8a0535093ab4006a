/**
 * Lists and destroys the TCP sockets of this network namespace through sock_diag.
 *
 * Calls are synchronous; 10,000 sockets take about 50 ms. A listing is not a consistent snapshot: sockets that are
 * opened or closed meanwhile may be missing.
 */
import { type AddressFamily, familyOf, type IpAddress, parseIpAddress } from "../../../core/flow/address.ts";
import type { TcpSocketState } from "../../../core/flow/observe.ts";
import { type ErrnoName, KernelError } from "../kernel-error.ts";
import type { NetlinkMessage } from "../netlink/attributes.ts";
import { NetlinkSocket, netlinkFamily } from "../netlink/netlink.ts";
import {
  decodeBacklog,
  decodeCgroup,
  decodeIsUnused,
  decodeSocket,
  destroyRequest,
  listRequest,
  localAddressMatcher,
  portRequest,
  sockDiagMessage,
  type TcpSocket,
  type TcpSocketName,
  udpListenerRequest,
  udpMemoryRequest,
} from "./sock-diag-codec.ts";

export type ConnectionState = Exclude<TcpSocketState, "LISTEN">;

/** All states except CLOSE and LISTEN. */
export const connectionStates: readonly ConnectionState[] = [
  "ESTABLISHED",
  "SYN_SENT",
  "SYN_RECV",
  "FIN_WAIT1",
  "FIN_WAIT2",
  "TIME_WAIT",
  "CLOSE_WAIT",
  "LAST_ACK",
  "CLOSING",
];

/** Without handshakes, because scans leave them unanswered. */
export const progressStates: readonly ConnectionState[] = [
  "ESTABLISHED",
  "FIN_WAIT1",
  "FIN_WAIT2",
  "CLOSE_WAIT",
  "LAST_ACK",
  "CLOSING",
];

export interface TcpSocketQuery {
  /** Family of the endpoints' addresses. 4 includes AF_INET6 sockets with IPv4 connections. Both by default. */
  readonly family?: AddressFamily;
  /** {@link connectionStates} by default. */
  readonly states?: readonly ConnectionState[];
  readonly localAddress?: IpAddress;
}

export interface TcpListener {
  /** "0.0.0.0" and "::" are wildcards. */
  readonly local: IpAddress;
  readonly localPort: number;
  readonly isWildcard: boolean;
  /** Families that the listener accepts. A listener on "::" usually accepts both. */
  readonly families: readonly AddressFamily[];
  readonly inode: number;
  readonly uid: number;
  readonly cgroup?: bigint | undefined;
  /** The length of a TCP listener's accept queue. */
  readonly backlog?: number | undefined;
}

export type DestroyOutcome =
  | "destroyed"
  /** The connection had already ended. */
  | "absent"
  /** This kernel was built without CONFIG_INET_DIAG_DESTROY. */
  | "unsupported";

/** Opens the socket for the functions below. It belongs to the network namespace of the calling thread. */
export function openSockDiag(): NetlinkSocket {
  return new NetlinkSocket(netlinkFamily.sockDiag);
}

export function listTcpSockets(netlink: NetlinkSocket, query: TcpSocketQuery = {}): TcpSocket[] {
  return [...streamTcpSockets(netlink, query)].filter((socket) => socket !== undefined);
}

/**
 * Like {@link listTcpSockets}, but yields one socket at a time, so that the caller may do other work in between. Yields
 * undefined for a socket that does not match the query. `netlink` must not be used otherwise until the generator ends.
 */
function* streamTcpSockets(netlink: NetlinkSocket, query: TcpSocketQuery = {}): Generator<TcpSocket | undefined> {
  const family = query.localAddress === undefined ? query.family : familyOf(query.localAddress);
  const isLocal = query.localAddress === undefined ? undefined : localAddressMatcher(query.localAddress);
  for (const message of answers(netlink, family, query.states ?? connectionStates)) {
    const socket = isLocal?.(message.payload) === false ? undefined : decodeSocket(message.payload);
    yield socket !== undefined && (family === undefined || familyOf(socket.local) === family) ? socket : undefined;
  }
}

/** The established connections from or to a port. */
export function listConnectionsOfPort(netlink: NetlinkSocket, port: number): TcpSocket[] {
  return ([4, 6] as const)
    .flatMap((family) => [portRequest(family, "sourcePort", port), portRequest(family, "destinationPort", port)])
    .flatMap((request) =>
      Array.from(netlink.stream(sockDiagMessage.byFamily, request, "list TCP sockets"), ({ payload }) =>
        decodeSocket(payload),
      ),
    )
    .filter((socket) => socket !== undefined);
}

export function listTcpListeners(netlink: NetlinkSocket): TcpListener[] {
  return listenersOf(answers(netlink, undefined, ["LISTEN"]));
}

/** UDP sockets without a peer. @throws KernelError if the kernel lacks the module udp_diag */
export function listUdpListeners(netlink: NetlinkSocket): TcpListener[] {
  return ([4, 6] as const).flatMap((family) =>
    listenersOf(netlink.stream(sockDiagMessage.byFamily, udpListenerRequest(family), "list UDP sockets")),
  );
}

/**
 * The inodes of the UDP sockets without a peer that have never received a datagram. A tunnel of the kernel, such as WireGuard, takes
 * its datagrams before they reach its socket, so that socket is always among them. None without the module udp_diag.
 */
export function listUnusedUdpSockets(netlink: NetlinkSocket): ReadonlySet<number> {
  const answers = ([4, 6] as const).flatMap((family) => {
    const outcome = netlink.tryDump(sockDiagMessage.byFamily, udpMemoryRequest(family), "list UDP sockets");
    return outcome.ok ? outcome.messages : [];
  });
  return new Set(
    answers.flatMap(({ payload }) => (decodeIsUnused(payload) ? (decodeSocket(payload)?.inode ?? []) : [])),
  );
}

/** The ports at which UDP sockets, with or without a peer, receive for the address. Undefined without the module udp_diag. */
export function listUdpPorts(netlink: NetlinkSocket, address: IpAddress): ReadonlySet<number> | undefined {
  const ports = new Set<number>();
  for (const family of [4, 6] as const) {
    const outcome = netlink.tryDump(
      sockDiagMessage.byFamily,
      udpListenerRequest(family, ["CLOSE", "ESTABLISHED"]),
      "list UDP sockets",
    );
    if (!outcome.ok) return undefined;
    for (const { local, localPort, isWildcard } of listenersOf(outcome.messages))
      if (isWildcard || local === address) ports.add(localPort);
  }
  return ports;
}

function listenersOf(messages: Iterable<NetlinkMessage>): TcpListener[] {
  const listeners: TcpListener[] = [];
  for (const message of messages) {
    const socket = decodeSocket(message.payload);
    if (socket === undefined) continue;
    const { local, localPort, inode, uid } = socket;
    const isWildcard = local === "0.0.0.0" || local === "::";
    const cgroup = decodeCgroup(message.payload);
    const backlog = socket.state === "LISTEN" ? decodeBacklog(message.payload) : undefined;
    listeners.push({ local, localPort, isWildcard, families: familiesOf(socket), inode, uid, cgroup, backlog });
  }
  return listeners;
}

/**
 * Resets the connection: the peer gets an RST, the process ECONNABORTED. Also ends sockets in SYN_RECV and TIME_WAIT.
 */
export function destroyTcpSocket(netlink: NetlinkSocket, socket: TcpSocketName): DestroyOutcome {
  const operation = "destroy a TCP socket";
  const [errno] = netlink.requestEach(sockDiagMessage.destroy, [destroyRequest(socket)], operation);
  if (errno === undefined) return "destroyed";
  if (isAbsent(errno)) return "absent";
  if (errno === "EOPNOTSUPP") return "unsupported";
  throw new KernelError(operation, errno);
}

export const isAbsent = (errno: ErrnoName): boolean => errno === "ENOENT" || errno === "ESTALE";

/** Finds out whether the kernel can destroy sockets, by trying it on one that can't exist. */
export function canDestroyTcpSockets(netlink: NetlinkSocket): boolean {
  const end = parseIpAddress("0.0.0.0") as IpAddress;
  const impossible = {
    socketFamily: 4,
    local: end,
    localPort: 0,
    remote: end,
    remotePort: 0,
    device: 0,
    cookie: 0n,
  } as const;
  return destroyTcpSocket(netlink, impossible) !== "unsupported";
}

/** Requests both socket families for IPv4, because an AF_INET6 socket may have an IPv4 connection. */
function* answers(
  netlink: NetlinkSocket,
  family: AddressFamily | undefined,
  states: readonly TcpSocketState[],
): Generator<NetlinkMessage> {
  const socketFamilies = family === 6 ? ([6] as const) : ([4, 6] as const);
  for (const socketFamily of socketFamilies) {
    yield* netlink.stream(sockDiagMessage.byFamily, listRequest(socketFamily, states), "list TCP sockets");
  }
}

function familiesOf(listener: TcpSocket): readonly AddressFamily[] {
  if (familyOf(listener.local) === 4) return [4];
  return listener.local === "::" && !listener.ipv6Only ? [4, 6] : [6];
}
