/**
 * Parses the ICMP errors with which a kernel refuses UDP datagrams (RFC 792, RFC 4443): no socket has their port, or another
 * instance uses it.
 *
 * The parser accepts untrusted bytes: it never reads out of bounds.
 */
import { ipAddressFromBytes } from "../../../core/flow/address.ts";
import type { Tuple } from "../../../core/flow/observe.ts";

const udpProtocol = 17;
const icmpHeaderBytes = 8;
const portsBytes = 4;
/** Protocol, type, the codes "port unreachable" and "administratively prohibited", and the places in the IP header of each version. */
const versions = {
  4: { icmp: 1, type: 3, codes: [3, 13], protocolAt: 9, addressesAt: 12, addressBytes: 4, headerBytesMin: 20 },
  6: { icmp: 58, type: 1, codes: [4, 1], protocolAt: 6, addressesAt: 8, addressBytes: 16, headerBytesMin: 40 },
} as const;
/** In the order of the codes. */
const causes = ["no socket", "port in use"] as const;

export interface Refusal {
  readonly cause: (typeof causes)[number];
  readonly datagram: Tuple;
}

/** Returns undefined for any other packet. */
export function parseRefusal(bytes: Uint8Array): Refusal | undefined {
  const outer = headerOf(bytes);
  if (outer === undefined || bytes[outer.protocolAt] !== outer.icmp) return undefined;
  const cause = causes.find((_, index) => outer.codes[index] === bytes[outer.headerBytes + 1]);
  if (bytes[outer.headerBytes] !== outer.type || cause === undefined) return undefined;
  const quoted = bytes.subarray(outer.headerBytes + icmpHeaderBytes);
  const inner = headerOf(quoted);
  if (inner === undefined || quoted[inner.protocolAt] !== udpProtocol) return undefined;
  if (quoted.length < inner.headerBytes + portsBytes) return undefined;
  const view = new DataView(quoted.buffer, quoted.byteOffset, quoted.byteLength);
  const { addressesAt: source, addressBytes } = inner;
  const destination = source + addressBytes;
  const datagram = {
    source: ipAddressFromBytes(quoted.subarray(source, destination)),
    destination: ipAddressFromBytes(quoted.subarray(destination, destination + addressBytes)),
    sourcePort: view.getUint16(inner.headerBytes),
    destinationPort: view.getUint16(inner.headerBytes + 2),
  };
  return { cause, datagram };
}

function headerOf(bytes: Uint8Array) {
  const first = bytes[0] ?? 0;
  const version = first >> 4;
  if (version !== 4 && version !== 6) return undefined;
  const headerBytes = version === 4 ? (first & 0x0f) * 4 : versions[6].headerBytesMin;
  if (headerBytes < versions[version].headerBytesMin || bytes.length < headerBytes) return undefined;
  return { ...versions[version], headerBytes };
}
