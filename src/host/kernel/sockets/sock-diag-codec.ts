/**
 * Encodes and decodes the messages of sock_diag about TCP sockets (linux/inet_diag.h).
 *
 * An AF_INET6 socket may have an IPv4 connection with mapped addresses, as in a dual-stack server. Its addresses are
 * decoded as IPv4 addresses. {@link TcpSocket.socketFamily} is the family that requests about the socket must use.
 */
import {
  type AddressFamily,
  familyOf,
  type IpAddress,
  ipAddressFromBytes,
  ipAddressToBytes,
  writeIpAddressWords,
} from "../../../core/flow/address.ts";
import type { SocketRecord, TcpSocketState } from "../../../core/flow/observe.ts";
import { attribute, decodeAttributes, pooledBytes, viewOf } from "../netlink/attributes.ts";

export const sockDiagMessage = { bothFamilies: 18, byFamily: 20, destroy: 21 } as const;

export interface TcpSocket extends SocketRecord {
  readonly socketFamily: AddressFamily;
  /** 0 if no process has the socket open: SYN_RECV, TIME_WAIT, orphans. */
  readonly inode: number;
  readonly uid: number;
  /** Present only with CAP_NET_ADMIN. */
  readonly mark?: number;
  /** Index of the device that the socket is bound to; 0 for any. */
  readonly device: number;
  /** The kernel's id of this socket. A later socket with the same endpoints has another one. */
  readonly cookie: bigint;
  /** Whether an AF_INET6 listener does not accept IPv4. */
  readonly ipv6Only: boolean;
  /** Retransmissions or probes in a row that the peer has not answered; absent: none. */
  readonly unanswered?: number;
}

/** By the kernel's number. Request sockets (12) are reported as SYN_RECV. */
export const stateNames: readonly (TcpSocketState | undefined)[] = [
  undefined,
  "ESTABLISHED",
  "SYN_SENT",
  "SYN_RECV",
  "FIN_WAIT1",
  "FIN_WAIT2",
  "TIME_WAIT",
  "CLOSE",
  "CLOSE_WAIT",
  "LAST_ACK",
  "LISTEN",
  "CLOSING",
  "SYN_RECV",
];

export const familyNumber = { 4: 2, 6: 10 } as const;
const tcpProtocol = 6;
const udpProtocol = 17;
const requestBytes = 56;
/** struct inet_diag_msg */
export const answerBytes = 72;
export const attributeNumber = { tcpInfo: 2, memory: 7, ipv6Only: 11, mark: 15, cgroup: 21 } as const;
/** Offsets in struct tcp_info (linux/tcp.h): milliseconds since data and since an acknowledgement last arrived. */
export const tcpInfoField = { lastDataSent: 44, lastDataReceived: 52, lastAckReceived: 56, end: 60 } as const;
export const progressField = {
  bytesAcked: 120,
  bytesReceived: 128,
  segments: 140,
  dataSegments: 152,
  end: 156,
} as const;
/** Offsets in struct inet_diag_sockid, which starts at byte 8 of a request and at byte 4 of an answer. */
export const endsField = {
  sourcePort: 0,
  destinationPort: 2,
  source: 4,
  destination: 20,
  device: 36,
  cookie: 40,
} as const;
const requestField = { family: 0, protocol: 1, extensions: 2, states: 4, ends: 8 } as const;
export const answerField = {
  family: 0,
  state: 1,
  unanswered: 3,
  ends: 4,
  expires: 52,
  unread: 56,
  unsent: 60,
  uid: 64,
  inode: 68,
} as const;

/** Requests all sockets of one socket family in these states. */
export function listRequest(socketFamily: AddressFamily, states: Iterable<TcpSocketState>): Uint8Array {
  const bytes = emptyRequest(socketFamily);
  viewOf(bytes).setUint32(requestField.states, maskOf(states), true);
  return bytes;
}

function maskOf(states: Iterable<TcpSocketState>): number {
  const wanted = new Set<TcpSocketState | undefined>(states);
  return stateNames.reduce((bits, name, number) => (wanted.has(name) ? bits | (1 << number) : bits), 0);
}

/** struct inet_diag_req */
const olderRequest = { extensions: 3, states: 52, bytes: 60 } as const;
const infoExtension = 1 << (attributeNumber.tcpInfo - 1);

/** Encodes the payload of {@link sockDiagMessage.bothFamilies}. The newer request walks the kernel's table once for each family. */
export function scanRequest(states: Iterable<TcpSocketState>, withInfo: boolean): Uint8Array {
  const bytes = new Uint8Array(olderRequest.bytes);
  bytes[olderRequest.extensions] = withInfo ? infoExtension : 0;
  viewOf(bytes).setUint32(olderRequest.states, maskOf(states), true);
  return bytes;
}

/** Requests one socket with its tcp_info. */
export function lookUpRequest(socket: TcpSocketName): Uint8Array {
  const bytes = destroyRequest(socket);
  bytes[requestField.extensions] = infoExtension;
  return bytes;
}

/** Requests the established connections that have this port at one end. The kernel selects them. */
export function portRequest(
  socketFamily: AddressFamily,
  end: "sourcePort" | "destinationPort",
  port: number,
): Uint8Array {
  const bytes = listRequest(socketFamily, ["ESTABLISHED"]);
  viewOf(bytes).setUint16(requestField.ends + endsField[end], port);
  return bytes;
}

/** Requests UDP sockets; by default those that have no peer. */
export function udpListenerRequest(
  socketFamily: AddressFamily,
  states: readonly TcpSocketState[] = ["CLOSE"],
): Uint8Array {
  const bytes = listRequest(socketFamily, states);
  bytes[requestField.protocol] = udpProtocol;
  return bytes;
}

/** Requests the UDP sockets without a peer, with the memory that the kernel has charged to each. */
export function udpMemoryRequest(socketFamily: AddressFamily): Uint8Array {
  const bytes = udpListenerRequest(socketFamily);
  bytes[requestField.extensions] = 1 << (attributeNumber.memory - 1);
  return bytes;
}

/** Offsets in the array of SK_MEMINFO_* (linux/sock_diag.h). */
const memoryField = { queued: 0, reserved: 16, drops: 32, end: 36 } as const;

/**
 * Whether no datagram has ever reached the UDP socket, for an answer to {@link udpMemoryRequest}. Linux reserves memory for the
 * first one, and keeps a part of it until the socket closes.
 */
export function decodeIsUnused(payload: Uint8Array): boolean {
  const memory = decodeAttributes(payload.subarray(answerBytes))?.bytes(attributeNumber.memory);
  if (memory === undefined || memory.length < memoryField.end) return false;
  const { queued, reserved, drops } = memoryField;
  return [queued, reserved, drops].every((offset) => viewOf(memory).getUint32(offset, true) === 0);
}

/**
 * Identifies one socket. The cookie is required: without it, the kernel would look for a listener on the local port if
 * the connection has ended.
 */
export type TcpSocketName = Pick<
  TcpSocket,
  "socketFamily" | "local" | "localPort" | "remote" | "remotePort" | "device" | "cookie"
>;

/** Encodes the payload of {@link sockDiagMessage.destroy}. With `byFamily` it requests that one socket. */
export function destroyRequest(socket: TcpSocketName): Uint8Array {
  const bytes = emptyRequest(socket.socketFamily, pooledBytes(requestBytes));
  const view = viewOf(bytes);
  const ends = requestField.ends;
  view.setUint32(requestField.states, 0xffff_ffff, true);
  view.setUint16(ends + endsField.sourcePort, socket.localPort);
  view.setUint16(ends + endsField.destinationPort, socket.remotePort);
  writeAddress(view, ends + endsField.source, socket.local, socket.socketFamily);
  writeAddress(view, ends + endsField.destination, socket.remote, socket.socketFamily);
  view.setUint32(ends + endsField.device, socket.device, true);
  view.setBigUint64(ends + endsField.cookie, socket.cookie, true);
  return bytes;
}

/** Undefined if the answer is malformed, or its family or state is unknown. */
export function decodeSocket(payload: Uint8Array): TcpSocket | undefined {
  if (payload.length < answerBytes) return undefined;
  const view = viewOf(payload);
  const family = payload[answerField.family];
  const state = stateNames[payload[answerField.state] ?? 0];
  if (state === undefined || (family !== familyNumber[4] && family !== familyNumber[6])) return undefined;
  const attributes = decodeAttributes(payload.subarray(answerBytes));
  if (attributes === undefined) return undefined;
  const socketFamily = family === familyNumber[6] ? 6 : 4;
  const mark = attributes.u32(attributeNumber.mark);
  const unanswered = view.getUint8(answerField.unanswered);
  const ends = answerField.ends;
  return {
    socketFamily,
    state,
    local: addressAt(payload, ends + endsField.source, socketFamily),
    localPort: view.getUint16(ends + endsField.sourcePort),
    remote: addressAt(payload, ends + endsField.destination, socketFamily),
    remotePort: view.getUint16(ends + endsField.destinationPort),
    device: view.getUint32(ends + endsField.device, true),
    cookie: view.getBigUint64(ends + endsField.cookie, true),
    uid: view.getUint32(answerField.uid, true),
    inode: view.getUint32(answerField.inode, true),
    ...(mark !== undefined && { mark }),
    ipv6Only: attributes.u8(attributeNumber.ipv6Only) === 1,
    ...(unanswered > 0 && { unanswered }),
  };
}

/** The length of the accept queue, for the answer about a TCP listener. */
export function decodeBacklog(payload: Uint8Array): number {
  return viewOf(payload).getUint32(answerField.unsent, true);
}

/** The id of the cgroup (version 2) in which the socket was created. Undefined before Linux 5.8. */
export function decodeCgroup(payload: Uint8Array): bigint | undefined {
  const id = decodeAttributes(payload.subarray(answerBytes))?.bytes(attributeNumber.cgroup);
  return id?.length === 8 ? viewOf(id).getBigUint64(0, true) : undefined;
}

/** INET_DIAG_REQ_BYTECODE, and offsets in its one instruction INET_DIAG_BC_S_COND. */
const filter = { attribute: 1, localAddress: 7 } as const;
const filterField = { code: 0, yes: 1, no: 2, family: 4, prefixLength: 5, port: 8, address: 12 } as const;

/** An attribute for a request, with which the kernel lists only the sockets of this local address. */
export function localAddressFilter(local: IpAddress): Uint8Array {
  const address = addressBytes(local, familyOf(local));
  const bytes = new Uint8Array(filterField.address + address.length);
  const view = viewOf(bytes);
  bytes[filterField.code] = filter.localAddress;
  // A jump to the end accepts the socket, and a jump beyond it leaves the socket out.
  bytes[filterField.yes] = bytes.length;
  view.setUint16(filterField.no, bytes.length + 4, true);
  bytes[filterField.family] = familyNumber[familyOf(local)];
  bytes[filterField.prefixLength] = 8 * address.length;
  view.setInt32(filterField.port, -1, true);
  bytes.set(address, filterField.address);
  return attribute(filter.attribute, bytes);
}

/** Returns a function that compares an answer's local address without decoding the rest of the answer. */
export function localAddressMatcher(address: IpAddress): (payload: Uint8Array) => boolean {
  const mapped = ipAddressToBytes(address);
  const start = answerField.ends + endsField.source;
  return (payload) => {
    if (payload.length < answerBytes) return false;
    const isIpv4 = payload[answerField.family] === familyNumber[4];
    if (isIpv4 && familyOf(address) !== 4) return false;
    const wanted = isIpv4 ? mapped.subarray(12) : mapped;
    return wanted.every((byte, index) => payload[start + index] === byte);
  };
}

function emptyRequest(socketFamily: AddressFamily, bytes: Uint8Array = new Uint8Array(requestBytes)): Uint8Array {
  bytes[requestField.family] = familyNumber[socketFamily];
  bytes[requestField.protocol] = tcpProtocol;
  return bytes;
}

function addressAt(payload: Uint8Array, start: number, socketFamily: AddressFamily): IpAddress {
  return ipAddressFromBytes(payload.subarray(start, start + (socketFamily === 4 ? 4 : 16)));
}

function addressBytes(address: IpAddress, socketFamily: AddressFamily): Uint8Array {
  return ipAddressToBytes(address).subarray(socketFamily === 4 ? 12 : 0);
}

const words = new Uint32Array(4);

function writeAddress(view: DataView, start: number, address: IpAddress, socketFamily: AddressFamily): void {
  writeIpAddressWords(address, words);
  const first = socketFamily === 4 ? 3 : 0;
  for (let word = first; word < 4; word++) view.setUint32(start + 4 * (word - first), words[word] ?? 0);
}
