/**
 * Reports: packets by which an agent tells a peer its role for a floating address, and tests the way there and back.
 *
 * A report travels like a packet that is handed on. The peer's kernel notes the role and returns the report, without its
 * agent. So no host opens a port for them.
 */

import { type AddressFamily, familyOf, type IpAddress } from "../../../core/flow/address.ts";
import type { Tuple } from "../../../core/flow/observe.ts";
import { reportPort } from "../nft/peer-protocol.ts";
import { buildTcpPacket, tcpFlags, tcpPacketHeaderBytes } from "../packets/packet.ts";
import type { Peer } from "./layout.ts";

/** `draining`: the host does not hold the address, but has connections of it. */
export type Role = "holder" | "draining" | "idle";

/** The role is the packet's sequence number. */
export const roleNumbers: Readonly<Record<Role, number>> = { holder: 1, draining: 2, idle: 3 };
/** The window of a report of full size, and of one with each kind of {@link Message}. */
export const windows = { fullSize: 1, notice: 2, question: 3, answer: 4 } as const;

/** A number in place of a report's flags. A notice names a flow that the sender has let go. Questions are about listeners. */
export interface Message {
  readonly kind: Exclude<keyof typeof windows, "fullSize">;
  readonly value: number;
}

/** Bits of a report's acknowledgement number. Version 0.3.0 neither sets nor reads them. */
export const reportFlags = {
  /** The sender knows all codes of {@link hops}. */
  extended: 1,
  /** The sender confirms packets and takes offers. */
  confirms: 2,
  /** The sender has no UDP flows of the address, and gets no new ones. */
  no_udp: 4,
  /** The sender may have connections of a transparent proxy. */
  proxies: 8,
  /** The sender has the address and connections of it, but clients send to another host. */
  drains: 16,
  /** The sender knows the following flags. */
  negotiates: 32,
  /** The sender wants to drain. The upper half of the number is the id of that drain request. */
  leaves: 64,
  /** The sender needs its peers to be prepared for a planned drain. */
  plans: 128,
  /** The sender is prepared for a planned drain. */
  prepared: 256,
  /** The sender follows no move of the address now. */
  rests: 512,
} as const;
export type ReportFlag = keyof typeof reportFlags;

export const requestIdsMax = 65_536;
export const requestIdOf = (acknowledgement: number): number => Math.floor(acknowledgement / requestIdsMax);

/** The time to live with which a packet arrives from a peer says what the peer wants. In other packets it means nothing. */
export const hops = {
  /** A holder asks: is this packet yours? */
  askedByHolder: 254,
  /** A holder asks: is this packet yours? Confirm it if it is. */
  checked: 253,
  /** A holder asks: do you listen at this port? */
  offered: 252,
  /** A copy of a datagram whose flow the holder serves itself. */
  claimed: 250,
  /** A host without the address asks: is this packet yours, or do you hold the address? */
  askedByOther: 249,
  /** A packet for another address: is it your transparent proxy's? */
  transit: 247,
  transitReturned: 246,
  /** The peer answers: this packet is not mine. */
  returned: 244,
  /** The peer answers an offer: I don't listen at this port. */
  declined: 243,
  /** A copy of a packet that a client has sent to a holder. */
  sample: 241,
  /** A copy of a client's packet, which the peer returns at once. */
  probe: 239,
  sampleReturned: 237,
  /** A copy of a checked packet that has passed the peer's firewall. */
  delivered: 236,
  probeReturned: 234,
  /** A real server's reply: does your IPVS know it? */
  reply: 231,
  replyReturned: 229,
  /** The holder can serve the connection of an inquiry. */
  inquiryAnswered: 226,
} as const;

/** The source port of the reports for a peer. */
export const sourcePortOf = (peerIndex: number): number => peerIndex + 1;

/**
 * The sources of anonymous reports. No host has them, so a ban harms nobody. Linux drops the multicast source before its input and
 * forward hooks. The other one is of the prefix for discarded traffic (RFC 6666).
 */
export const anonymousSources = { 4: "233.252.0.9", 6: "100::9" } as Readonly<Record<AddressFamily, IpAddress>>;

export interface Report {
  readonly address: IpAddress;
  readonly role: Role;
  readonly flags: Readonly<Record<ReportFlag, boolean>>;
  readonly isAnonymous?: boolean;
  readonly isFullSize?: boolean;
  readonly ticket?: number | undefined;
  readonly message?: Message;
}

export function buildReport(
  { address, role, flags, isAnonymous, isFullSize, ticket = 0, message }: Report,
  peer: Peer,
): Uint8Array {
  const room = Math.min(peer.mtu, 65_535) - tcpPacketHeaderBytes(familyOf(address));
  const bits = Object.entries(reportFlags).reduce((sum, [name, bit]) => sum + (flags[name as ReportFlag] ? bit : 0), 0);
  const window = isFullSize ? windows.fullSize : message && windows[message.kind];
  return buildTcpPacket(
    {
      source: isAnonymous ? anonymousSources[familyOf(address)] : peer.local,
      destination: address,
      sourcePort: sourcePortOf(peer.index),
      destinationPort: reportPort,
      sequence: roleNumbers[role],
      acknowledgement: message?.value ?? ticket * requestIdsMax + bits,
      flags: tcpFlags.syn,
      payload: new Uint8Array(isFullSize ? room : 0),
    },
    { timeToLive: hops.askedByHolder, ...(window && { window }) },
  );
}

/**
 * A source test goes from the floating address to the peer, outside their tunnel. It arrives only if the routers take packets
 * from that address at this host.
 */
export function buildSourceTest(address: IpAddress, peer: Peer): Uint8Array {
  return buildTcpPacket({
    source: address,
    destination: peer.address,
    sourcePort: sourcePortOf(peer.index),
    destinationPort: reportPort,
    sequence: peer.tunnel?.id ?? 0,
    acknowledgement: 0,
    flags: tcpFlags.syn,
    payload: new Uint8Array(0),
  });
}

/** The fields by which the rules know an inquiry. */
export const inquiry = { sequence: 0xba70ba70, window: 0xba70 } as const;

/** An inquiry looks like a client's acknowledgement. The holder returns it if its own IPVS knows the connection. */
export function buildInquiry(connection: Tuple, number: number): Uint8Array {
  return buildTcpPacket(
    {
      ...connection,
      sequence: inquiry.sequence,
      acknowledgement: number,
      flags: tcpFlags.ack,
      payload: new Uint8Array(0),
    },
    { timeToLive: hops.askedByOther, window: inquiry.window },
  );
}
