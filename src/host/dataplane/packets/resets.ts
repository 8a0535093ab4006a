/**
 * Decides which segments reset a TCP connection that this host only translates.
 *
 * An end accepts a reset only with the exact sequence number that it expects, and this host does not know it. But an end
 * answers a segment that does not fit its connection with an acknowledgement (RFC 9293, 3.10.7.4; RFC 5961, 4.2), which
 * contains the numbers of both directions.
 */
import { type ConntrackRecord, reversed, type Tuple } from "../../../core/flow/observe.ts";
import { type TcpPacket, tcpFlags } from "./packet.ts";

/** `original`: the end that has opened the connection. `reply`: the end that has accepted it. */
export type End = "original" | "reply";
export type Ends = Pick<ConntrackRecord, End>;

export interface Segment {
  readonly to: End;
  readonly packet: TcpPacket;
}

export const otherEnd = { original: "reply", reply: "original" } as const satisfies Record<End, End>;

const { syn, rst, ack } = tcpFlags;

/**
 * A segment that the end answers. The accepting end gets a SYN, because stateful firewalls on the way let that pass
 * whatever its number is. They drop a SYN in the other direction.
 * @param random 32 bits
 */
export function probe(ends: Ends, to: End, random: number): Segment {
  return segment(ends, to, to === "reply" ? syn : ack, random, to === "reply" ? 0 : random);
}

export interface Answer {
  /** `reset`: the segments reset the connection. `absent`: the sender does not have the connection. */
  readonly finding: "reset" | "absent";
  readonly segments: readonly Segment[];
}

/**
 * Answers a packet of one end.
 *
 * The other end may expect another number if packets were lost or repeated. With `verifies`, it also gets a segment
 * that it answers if it still has the connection.
 */
export function answer(ends: Ends, from: End, packet: TcpPacket, verifies: boolean): Answer {
  const { flags, sequence, acknowledgement } = packet;
  if ((flags & rst) !== 0) return { finding: "absent", segments: [] };
  if ((flags & ack) === 0)
    return { finding: "reset", segments: [segment(ends, from, rst | ack, 0, (sequence + 1) >>> 0)] };
  const back = segment(ends, from, rst, acknowledgement, 0);
  // A listener has taken the probe for a new connection, or the handshake is not complete.
  if ((flags & syn) !== 0) return { finding: "absent", segments: [back] };
  const to = otherEnd[from];
  const outsideWindow = (sequence - 2 ** 15) >>> 0;
  const check = verifies ? [segment(ends, to, ack, outsideWindow, acknowledgement)] : [];
  return { finding: "reset", segments: [back, segment(ends, to, rst | ack, sequence, acknowledgement), ...check] };
}

/** A reset as the opening end would send it. IPVS ends its own connection for it, whatever its number is. */
export function resetAsSent({ original }: Ends): TcpPacket {
  return packetOf(original, rst, 0, 0);
}

/** An end gets packets with the reversed tuple of those that it sends. */
function segment(ends: Ends, to: End, flags: number, sequence: number, acknowledgement: number): Segment {
  return { to, packet: packetOf(reversed(ends[to]), flags, sequence, acknowledgement) };
}

function packetOf(tuple: Tuple, flags: number, sequence: number, acknowledgement: number): TcpPacket {
  const { source, sourcePort, destination, destinationPort } = tuple;
  const payload = new Uint8Array();
  return { source, sourcePort, destination, destinationPort, sequence, acknowledgement, flags, payload };
}
