/**
 * Builds and parses IPv4 and IPv6 packets with TCP (RFC 791, RFC 8200, RFC 9293), and builds ICMP echo requests.
 *
 * The parser accepts untrusted bytes: it never reads out of bounds, and rejects inconsistent packets.
 */
import {
  type AddressFamily,
  familyOf,
  type IpAddress,
  ipAddressFromBytes,
  ipAddressToBytes,
} from "../../../core/flow/address.ts";

export const tcpFlags = { fin: 0x01, syn: 0x02, rst: 0x04, psh: 0x08, ack: 0x10, urg: 0x20 } as const;

export interface TcpPacket {
  readonly source: IpAddress;
  readonly destination: IpAddress;
  readonly sourcePort: number;
  readonly destinationPort: number;
  readonly sequence: number;
  readonly acknowledgement: number;
  /** Bits of {@link tcpFlags}. */
  readonly flags: number;
  readonly payload: Uint8Array;
}

export interface EchoRequest {
  readonly source: IpAddress;
  readonly destination: IpAddress;
  /** 16 bits, like `sequence`. */
  readonly identifier: number;
  readonly sequence: number;
}

export interface TcpPacketOptions {
  readonly timeToLive?: number;
  readonly window?: number;
}

export interface ParsedTcpPacket extends TcpPacket {
  readonly timeToLive: number;
  /** Length of the whole packet according to its IP header. It exceeds the input if the packet was truncated. */
  readonly totalBytes: number;
  /** Whether both checksums are correct; undefined if the packet was truncated. */
  readonly intact: boolean | undefined;
}

/** Without options or extension headers. */
const ipHeaderBytes: Readonly<Record<AddressFamily, number>> = { 4: 20, 6: 40 };
const tcpHeaderBytes = 20;
const icmpHeaderBytes = 8;
const echo: Readonly<Record<AddressFamily, { readonly protocol: number; readonly type: number }>> = {
  4: { protocol: 1, type: 8 },
  6: { protocol: 58, type: 128 },
};
const maxPacketBytes = 65_535;
const tcpProtocol = 6;
const udpProtocol = 17;
const dontFragment = 0x4000;
const moreFragments = 0x2000;
const fragmentOffsetMask = 0x1fff;
const defaultTimeToLive = 64;
const defaultWindow = 65_535;

/** Size of the headers of the TCP packets that are built here, without options. */
export function tcpPacketHeaderBytes(family: AddressFamily): number {
  return ipHeaderBytes[family] + tcpHeaderBytes;
}

/**
 * An IPv4 packet has "don't fragment" set.
 * @throws RangeError if the addresses are of different families or the payload is too large
 */
export function buildTcpPacket(packet: TcpPacket, options: TcpPacketOptions = {}): Uint8Array {
  const tcp = ipHeaderBytes[familyOf(packet.source)];
  const totalBytes = tcp + tcpHeaderBytes + packet.payload.length;
  if (totalBytes > maxPacketBytes) throw new RangeError(`a packet of ${totalBytes} bytes exceeds ${maxPacketBytes}`);
  const bytes = new Uint8Array(totalBytes);
  const view = new DataView(bytes.buffer);
  writeIpHeader(bytes, { ...packet, protocol: tcpProtocol, timeToLive: options.timeToLive ?? defaultTimeToLive });
  view.setUint16(tcp, packet.sourcePort);
  view.setUint16(tcp + 2, packet.destinationPort);
  view.setUint32(tcp + 4, packet.sequence);
  view.setUint32(tcp + 8, packet.acknowledgement);
  view.setUint8(tcp + 12, (tcpHeaderBytes / 4) << 4);
  view.setUint8(tcp + 13, packet.flags);
  view.setUint16(tcp + 14, options.window ?? defaultWindow);
  bytes.set(packet.payload, tcp + tcpHeaderBytes);
  view.setUint16(tcp + 16, segmentChecksum(bytes, tcp, tcpProtocol));
  return bytes;
}

/**
 * Makes a keep-alive packet of a bare acknowledgement (RFC 9293, 3.8.4). It keeps the window and the timestamps.
 * Undefined for any other packet.
 */
export function keepAliveFrom(acknowledgement: Uint8Array): Uint8Array | undefined {
  const packet = parseTcpPacket(acknowledgement);
  if (packet === undefined || packet.totalBytes > acknowledgement.length || packet.payload.length > 0) return undefined;
  const { fin, syn, rst, ack } = tcpFlags;
  if ((packet.flags & (fin | syn | rst | ack)) !== ack) return undefined;
  const bytes = Uint8Array.from(acknowledgement.subarray(0, packet.totalBytes));
  const view = new DataView(bytes.buffer);
  const tcp = familyOf(packet.source) === 4 ? 4 * (view.getUint8(0) & 0xf) : ipHeaderBytes[6];
  view.setUint32(tcp + 4, (packet.sequence - 1) >>> 0);
  view.setUint16(tcp + 16, 0);
  view.setUint16(tcp + 16, segmentChecksum(bytes, tcp, tcpProtocol));
  return bytes;
}

/**
 * Builds an ICMP echo request without payload (RFC 792, RFC 4443).
 * @throws RangeError if the addresses are of different families
 */
export function buildEchoRequest(request: EchoRequest): Uint8Array {
  const family = familyOf(request.source);
  const { protocol, type } = echo[family];
  const icmp = ipHeaderBytes[family];
  const bytes = new Uint8Array(icmp + icmpHeaderBytes);
  const view = new DataView(bytes.buffer);
  writeIpHeader(bytes, { ...request, protocol, timeToLive: defaultTimeToLive });
  view.setUint8(icmp, type);
  view.setUint16(icmp + 4, request.identifier);
  view.setUint16(icmp + 6, request.sequence);
  view.setUint16(icmp + 2, family === 4 ? checksum(bytes.subarray(icmp)) : segmentChecksum(bytes, icmp, protocol));
  return bytes;
}

/**
 * Parses a packet that starts with its IP header and may be truncated after the TCP header. Ignores bytes after its
 * end. Undefined if TCP does not follow the IP header, if it is a fragment, or if it has inconsistent lengths.
 */
export function parseTcpPacket(bytes: Uint8Array): ParsedTcpPacket | undefined {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const ip = parseIpHeader(view, bytes, tcpProtocol);
  if (ip === undefined) return undefined;
  const { headerBytes: tcp, totalBytes } = ip;
  const present = bytes.subarray(0, totalBytes);
  if (present.length < tcp + tcpHeaderBytes) return undefined;
  const dataStart = tcp + (view.getUint8(tcp + 12) >> 4) * 4;
  if (dataStart < tcp + tcpHeaderBytes || dataStart > totalBytes) return undefined;
  return {
    source: ip.source,
    destination: ip.destination,
    sourcePort: view.getUint16(tcp),
    destinationPort: view.getUint16(tcp + 2),
    sequence: view.getUint32(tcp + 4),
    acknowledgement: view.getUint32(tcp + 8),
    flags: view.getUint8(tcp + 13),
    payload: present.subarray(dataStart),
    timeToLive: ip.timeToLive,
    totalBytes,
    intact: present.length < totalBytes ? undefined : isIntact(present, tcp),
  };
}

/**
 * Completes the checksum of a TCP or UDP packet, which a kernel may have left to the network card. Undefined for other
 * protocols, extension headers and incomplete packets.
 */
export function withChecksum(original: Uint8Array): { packet: Uint8Array; destination: IpAddress } | undefined {
  const packet = Uint8Array.from(original);
  const view = new DataView(packet.buffer);
  for (const [protocol, checksumAt] of [
    [tcpProtocol, 16],
    [udpProtocol, 6],
  ] as const) {
    const ip = parseIpHeader(view, packet, protocol);
    if (ip?.totalBytes !== packet.length || packet.length < ip.headerBytes + checksumAt + 2) continue;
    view.setUint16(ip.headerBytes + checksumAt, 0);
    // To UDP, 0 means that there is no checksum.
    view.setUint16(ip.headerBytes + checksumAt, segmentChecksum(packet, ip.headerBytes, protocol) || 0xffff);
    return { packet, destination: ip.destination };
  }
  return undefined;
}

/** `message`: type, code, two zeros for the checksum, and the body. */
export function buildIcmpv6Packet(header: Omit<IpHeader, "protocol">, message: Uint8Array): Uint8Array {
  const start = ipHeaderBytes[6];
  const { protocol } = echo[6];
  const bytes = new Uint8Array(start + message.length);
  writeIpHeader(bytes, { ...header, protocol });
  bytes.set(message, start);
  new DataView(bytes.buffer).setUint16(start + 2, segmentChecksum(bytes, start, protocol));
  return bytes;
}

interface ParsedIpHeader {
  readonly source: IpAddress;
  readonly destination: IpAddress;
  readonly timeToLive: number;
  readonly headerBytes: number;
  readonly totalBytes: number;
}

/** Undefined if this is not an unfragmented packet whose IP header is followed by this protocol. */
function parseIpHeader(view: DataView, bytes: Uint8Array, protocol: number): ParsedIpHeader | undefined {
  const version = view.byteLength === 0 ? 0 : view.getUint8(0) >> 4;
  if (version === 6) return parseIpv6Header(view, bytes, protocol);
  if (version !== 4 || view.byteLength < ipHeaderBytes[4]) return undefined;
  if (view.getUint8(9) !== protocol || (view.getUint16(6) & (moreFragments | fragmentOffsetMask)) !== 0)
    return undefined;
  const headerBytes = (view.getUint8(0) & 0x0f) * 4;
  const totalBytes = view.getUint16(2);
  if (headerBytes < ipHeaderBytes[4] || totalBytes < headerBytes) return undefined;
  const source = ipAddressFromBytes(bytes.subarray(12, 16));
  const destination = ipAddressFromBytes(bytes.subarray(16, 20));
  return { source, destination, timeToLive: view.getUint8(8), headerBytes, totalBytes };
}

function parseIpv6Header(view: DataView, bytes: Uint8Array, protocol: number): ParsedIpHeader | undefined {
  const headerBytes = ipHeaderBytes[6];
  if (view.byteLength < headerBytes || view.getUint8(6) !== protocol) return undefined;
  const source = ipAddressFromBytes(bytes.subarray(8, 24));
  const destination = ipAddressFromBytes(bytes.subarray(24, 40));
  const totalBytes = headerBytes + view.getUint16(4);
  return { source, destination, timeToLive: view.getUint8(7), headerBytes, totalBytes };
}

function isIntact(packet: Uint8Array, headerBytes: number): boolean {
  const isHeaderIntact = (packet[0] ?? 0) >> 4 === 6 || checksum(packet.subarray(0, headerBytes)) === 0;
  return isHeaderIntact && segmentChecksum(packet, headerBytes, tcpProtocol) === 0;
}

/** Checksum of a segment with its pseudo header (RFC 9293, 3.1; RFC 8200, 8.1). */
function segmentChecksum(packet: Uint8Array, start: number, protocol: number): number {
  const addresses = (packet[0] ?? 0) >> 4 === 6 ? packet.subarray(8, 40) : packet.subarray(12, 20);
  return checksum(packet.subarray(start), sum(addresses) + protocol + packet.length - start);
}

/** The internet checksum (RFC 1071). It is 0 for bytes that include their correct checksum. */
function checksum(bytes: Uint8Array, initial = 0): number {
  let folded = initial + sum(bytes);
  while (folded > 0xffff) folded = (folded & 0xffff) + Math.floor(folded / 0x10000);
  return ~folded & 0xffff;
}

function sum(bytes: Uint8Array): number {
  let total = 0;
  for (let at = 0; at < bytes.length; at += 2) total += ((bytes[at] ?? 0) << 8) | (bytes[at + 1] ?? 0);
  return total;
}

interface IpHeader {
  readonly source: IpAddress;
  readonly destination: IpAddress;
  readonly protocol: number;
  readonly timeToLive: number;
}

function writeIpHeader(bytes: Uint8Array, header: IpHeader): void {
  const { source, destination, protocol, timeToLive } = header;
  const family = familyOf(source);
  if (familyOf(destination) !== family)
    throw new RangeError(`a packet can't have the source ${source} and the destination ${destination}`);
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  if (family === 6) {
    view.setUint8(0, 0x60);
    view.setUint16(4, bytes.length - ipHeaderBytes[6]);
    view.setUint8(6, protocol);
    view.setUint8(7, timeToLive);
    bytes.set(ipAddressToBytes(source), 8);
    bytes.set(ipAddressToBytes(destination), 24);
    return;
  }
  view.setUint8(0, 0x45);
  view.setUint16(2, bytes.length);
  view.setUint16(6, dontFragment);
  view.setUint8(8, timeToLive);
  view.setUint8(9, protocol);
  bytes.set(ipAddressToBytes(source).subarray(12), 12);
  bytes.set(ipAddressToBytes(destination).subarray(12), 16);
  view.setUint16(10, checksum(bytes.subarray(0, ipHeaderBytes[4])));
}
