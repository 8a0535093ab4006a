/** Asks one host for its multicast groups, and reads its answer (MLD, RFC 2710 and RFC 3810). */
import { type IpAddress, ipAddressFromBytes } from "../../../core/flow/address.ts";
import { buildIcmpv6Packet } from "./packet.ts";

const headerBytes = 40;
const icmpv6 = 58;
const messageType = { query: 130, firstReport: 131, report: 143 } as const;
/** Hop-by-hop options: a router alert for MLD, and padding. */
const routerAlert = [icmpv6, 0, 5, 2, 0, 0, 1, 0];
/** A host answers within this time. */
export const reportDelayMaxMs = 200;

/** The query goes to the host's own address, so that switches and routers don't take this host for the link's querier. */
export function buildListenerQuery(source: IpAddress, destination: IpAddress): Uint8Array {
  const message = Uint8Array.of(messageType.query, 0, 0, 0, 0, reportDelayMaxMs, ...new Uint8Array(22));
  const plain = buildIcmpv6Packet({ source, destination, timeToLive: 1 }, message);
  const packet = Uint8Array.of(...plain.subarray(0, headerBytes), ...routerAlert, ...plain.subarray(headerBytes));
  packet.set([0, routerAlert.length + message.length, 0], 4);
  return packet;
}

/** @param packet begins with the IPv6 header. Undefined if it is no report. */
export function readListenerReport(packet: Uint8Array): { source: IpAddress; groups: IpAddress[] } | undefined {
  if (packet[6] !== 0 || packet[headerBytes] !== icmpv6) return undefined;
  const message = packet.subarray(headerBytes + 8 * ((packet[headerBytes + 1] ?? 0) + 1));
  const offsets = message[0] === messageType.firstReport && message.length >= 24 ? [8] : [];
  // A record has the number of its further words at byte 1, that of its sources at byte 2, and its group at byte 4.
  for (let at = 8; message[0] === messageType.report && at + 20 <= message.length;) {
    const [, words = 0, high = 0, low = 0] = message.subarray(at);
    offsets.push(at + 4);
    at += 20 + 4 * words + 16 * (256 * high + low);
  }
  if (offsets.length === 0) return undefined;
  const groups = offsets.map((at) => ipAddressFromBytes(message.subarray(at, at + 16)));
  return { source: ipAddressFromBytes(packet.subarray(8, 24)), groups };
}
