/** The payload with which an ordinary UDP socket sends a datagram into a VXLAN tunnel. */
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { parseLinkAddress, rawAddress } from "../../../src/host/kernel/routing/rtnetlink.ts";

export interface InnerDatagram {
  readonly vni: number;
  readonly linkSource: string;
  readonly linkDestination: string;
  readonly source: string;
  readonly destination: string;
  readonly sourcePort: number;
  readonly port: number;
}

const udpProtocol = 17;
const hopLimit = 64;
const shorts = (...values: readonly number[]): Buffer => Buffer.from(values.flatMap((value) => [value >> 8, value]));

function checksum(...parts: readonly Uint8Array[]): number {
  const sum = Buffer.concat(parts).reduce((total, byte, at) => total + (at % 2 === 0 ? byte << 8 : byte), 0);
  return 0xffff - (sum % 0xffff);
}

export function vxlanFrame(inner: InnerDatagram, text: string): Buffer {
  const ends = Buffer.concat([inner.source, inner.destination].map((address) => rawAddress(address as IpAddress)));
  const udp = Buffer.concat([shorts(inner.sourcePort, inner.port, 8 + text.length, 0), Buffer.from(text)]);
  udp.writeUint16BE(checksum(ends, shorts(udpProtocol, udp.length), udp), 6);
  const ipv4 = shorts(0x4500, 20 + udp.length, 0, 0, (hopLimit << 8) | udpProtocol);
  const header = inner.source.includes(":")
    ? [shorts(0x86dd, 0x6000, 0, udp.length, (udpProtocol << 8) | hopLimit)]
    : [shorts(0x0800), ipv4, shorts(checksum(ipv4, ends))];
  const links = [inner.linkDestination, inner.linkSource].map(parseLinkAddress);
  return Buffer.concat([shorts(0x0800, 0, inner.vni >> 8, inner.vni << 8), ...links, ...header, ends, udp]);
}
