/**
 * Reports: packets by which an agent tells a peer its role for a floating address, and tests the way there and back.
 *
 * A report travels like a packet that is handed on. The peer's kernel notes the role and returns the report, without its
 * agent. So no host opens a port for them.
 */
import { familyOf, type IpAddress } from "../../../core/flow/address.ts";
import { buildTcpPacket, tcpFlags, tcpPacketHeaderBytes } from "../packets/packet.ts";
import type { Peer } from "./layout.ts";

/** `draining`: the host does not hold the address, but has connections of it. */
export type Role = "holder" | "draining" | "idle";

/** The role is the packet's sequence number. */
export const roleNumbers: Readonly<Record<Role, number>> = { holder: 1, draining: 2, idle: 3 };
/** The port of the discard service. */
export const reportPort = 9;
/** A report of full size has this window. */
export const fullSizeWindow = 1;

/**
 * The time to live with which a packet arrives from a peer says what the peer wants. All values are far above those of
 * clients' packets, which begin at 64 or 128.
 */
export const hops = {
  /** A holder asks: is this packet yours? */
  askedByHolder: 254,
  /** Another host asks: is it yours, or do you hold the address? */
  askedByOther: 249,
  /** The answer is no. */
  returned: 244,
  /** A copy of a client's packet, by which a kernel without its agent tests the peer. */
  probe: 239,
  probeReturned: 234,
} as const;

/** The source port of the reports for a peer. */
export const sourcePortOf = (peerIndex: number): number => peerIndex + 1;

export interface Report {
  readonly address: IpAddress;
  readonly role: Role;
  readonly isFullSize: boolean;
}

export function buildReport({ address, role, isFullSize }: Report, peer: Peer): Uint8Array {
  const room = Math.min(peer.mtu, 65_535) - tcpPacketHeaderBytes(familyOf(address));
  return buildTcpPacket(
    {
      source: peer.local,
      destination: address,
      sourcePort: sourcePortOf(peer.index),
      destinationPort: reportPort,
      sequence: roleNumbers[role],
      acknowledgement: 0,
      flags: tcpFlags.syn,
      payload: new Uint8Array(isFullSize ? room : 0),
    },
    { timeToLive: hops.askedByHolder, ...(isFullSize && { window: fullSizeWindow }) },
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
