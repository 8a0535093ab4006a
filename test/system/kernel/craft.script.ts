/** Sends crafted packets from the namespace in which it runs. The argument is a JSON array of {@link CraftedPacket}. */

import { type IpAddress, ipAddressToBytes, parseIpAddress } from "../../../src/core/flow/address.ts";
import { RawIpSocket } from "../../../src/host/kernel/sockets/raw-socket.ts";
import { internetChecksum } from "../../support/capture/packets.ts";

export interface CraftedPacket {
  readonly source: string;
  readonly destination: string;
  /** The host that gets the packet next. */
  readonly via: string;
  readonly sourcePort: number;
  readonly destinationPort: number;
  /** First letters of TCP's flags; absent: a UDP datagram. */
  readonly flags?: string;
  readonly payload?: string;
  /** DSCP and ECN. */
  readonly trafficClass?: number;
  /** IP options or an IPv6 header with destination options, which only pad. */
  readonly options?: boolean;
  /** Sent as two fragments, the last one first. */
  readonly fragmented?: boolean;
}

const flagBits: Readonly<Record<string, number>> = { F: 1, S: 2, R: 4, P: 8, A: 16, U: 32, E: 64, C: 128 };
const protocol = { tcp: 6, udp: 17, fragment: 44, options: 60 } as const;

const hopLimit = 64;
/** A multiple of eight that is longer than a TCP header. */
const firstFragmentBytes = 24;

/** A segment or a fragment of it. */
interface Piece {
  readonly protocol: number;
  readonly addresses: readonly number[];
  readonly bytes: Buffer;
  readonly offset: number;
  readonly isLast: boolean;
}

function packetsOf(packet: CraftedPacket): Buffer[] {
  const number = packet.flags === undefined ? protocol.udp : protocol.tcp;
  const addresses = [...octets(packet.source), ...octets(packet.destination)];
  const segment = segmentOf(packet);
  const pseudo = Buffer.from([...addresses, 0, number, ...halves(segment.length)]);
  const padding = Buffer.alloc(segment.length % 2);
  segment.writeUInt16BE(internetChecksum(Buffer.concat([pseudo, segment, padding])), number === protocol.tcp ? 16 : 6);
  const ranges = packet.fragmented === true ? [[firstFragmentBytes], [0, firstFragmentBytes]] : [[0]];
  return ranges.map(([offset = 0, end]) => {
    const piece = {
      protocol: number,
      addresses,
      bytes: segment.subarray(offset, end),
      offset,
      isLast: end === undefined,
    };
    return Buffer.from([...(packet.source.includes(":") ? ipv6Header : ipv4Header)(packet, piece), ...piece.bytes]);
  });
}

/** The kernel fills in length and checksum. */
function ipv4Header({ options, trafficClass = 0, sourcePort, destinationPort }: CraftedPacket, piece: Piece): number[] {
  const padding = options === true ? [1, 1, 1, 1] : [];
  const fragment = [...halves(sourcePort + destinationPort), ...halves(piece.offset / 8 + (piece.isLast ? 0 : 0x2000))];
  const start = [0x45 + padding.length / 4, trafficClass, 0, 0];
  return [...start, ...fragment, hopLimit, piece.protocol, 0, 0, ...piece.addresses, ...padding];
}

function ipv6Header(packet: CraftedPacket, piece: Piece): number[] {
  const [next, ...extension] = extensionHeader(packet, piece);
  const start = [...halves(0x6000 | ((packet.trafficClass ?? 0) << 4)), 0, 0];
  return [...start, ...halves(extension.length + piece.bytes.length), next, hopLimit, ...piece.addresses, ...extension];
}

/** The protocol after the IPv6 header, then the bytes before the segment. */
function extensionHeader(packet: CraftedPacket, piece: Piece): [number, ...number[]] {
  if (packet.options === true) return [protocol.options, piece.protocol, 0, 1, 4, 0, 0, 0, 0];
  if (packet.fragmented !== true) return [piece.protocol];
  const id = [...halves(packet.sourcePort), ...halves(packet.destinationPort)];
  return [protocol.fragment, piece.protocol, 0, ...halves(piece.offset + (piece.isLast ? 0 : 1)), ...id];
}

function halves(value: number): number[] {
  return [(value >> 8) & 0xff, value & 0xff];
}

function segmentOf({ flags, payload = "", sourcePort, destinationPort }: CraftedPacket): Buffer {
  const data = Buffer.from(payload, "latin1");
  const head = Buffer.alloc(flags === undefined ? 8 : 20);
  head.writeUInt16BE(sourcePort, 0);
  head.writeUInt16BE(destinationPort, 2);
  if (flags === undefined) head.writeUInt16BE(head.length + data.length, 4);
  else {
    head.writeUInt32BE(1_000, 4);
    head.writeUInt8((head.length / 4) << 4, 12);
    head.writeUInt8(
      [...flags].reduce((bits, flag) => bits | (flagBits[flag] ?? 0), 0),
      13,
    );
    head.writeUInt16BE(64_240, 14);
  }
  return Buffer.concat([head, data]);
}

function octets(address: string): number[] {
  return [...ipAddressToBytes(address as IpAddress).subarray(address.includes(":") ? 0 : 12)];
}

using socket = new RawIpSocket();
for (const packet of JSON.parse(process.argv[2] ?? "[]") as CraftedPacket[]) {
  const via = parseIpAddress(packet.via);
  if (via === undefined) throw new Error(`${packet.via} is no address`);
  for (const bytes of packetsOf(packet)) {
    const outcome = socket.send(bytes, via);
    if (!outcome.ok) throw new Error(`could not send a packet: ${outcome.errno}`);
  }
}
process.stdout.write("{}\n");
