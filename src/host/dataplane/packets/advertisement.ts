/** Reads VRRP's advertisements, of version 2 (RFC 3768) and 3 (RFC 5798). */
import { type IpAddress, ipAddressFromBytes, ipv4At } from "../../../core/flow/address.ts";

export interface Advertisement {
  readonly source: IpAddress;
  readonly routerId: number;
  readonly priority: number;
  readonly addresses: readonly IpAddress[];
  /** It ends with the trailer of keepalived's `auth_hmac`. */
  readonly isSigned: boolean;
}

const headerBytes = 8;
const passwordBytes = 8;
const signatureBytes = 28;

/** @param packet begins with the IP header, and may have padding */
export function readAdvertisement(packet: Uint8Array): Advertisement | undefined {
  const byteAt = (at: number): number => packet[at] ?? 0;
  const isIpv4 = byteAt(0) >> 4 === 4;
  const start = isIpv4 ? 4 * (byteAt(0) & 0xf) : 40;
  const end = isIpv4 ? 256 * byteAt(2) + byteAt(3) : start + 256 * byteAt(4) + byteAt(5);
  const addressBytes = isIpv4 ? 4 : 16;
  const [versionAndType, routerId = 0, priority = 0, count = 0] = packet.subarray(start);
  const plainEnd = start + headerBytes + count * addressBytes + (versionAndType === 0x21 ? passwordBytes : 0);
  if ((versionAndType !== 0x21 && versionAndType !== 0x31) || plainEnd > Math.min(end, packet.length)) return undefined;
  const addressAt = (at: number): IpAddress =>
    isIpv4 ? ipv4At(packet, at) : ipAddressFromBytes(packet.subarray(at, at + addressBytes));
  return {
    source: addressAt(isIpv4 ? 12 : 8),
    routerId,
    priority,
    addresses: Array.from({ length: count }, (_, index) => addressAt(start + headerBytes + index * addressBytes)),
    isSigned: end - plainEnd >= signatureBytes,
  };
}
