/**
 * Answers channel proofs at the owner's end. A full-size packet that arrived on the path of followed packets returns on
 * the path of return traffic, at the same size. The kernel routes both by the rules for real traffic.
 */

import { familyOf, type IpAddress } from "../../core/flow/address.ts";
import { entriesWith } from "../../core/node/entries.ts";
import type { AgentState } from "../../core/node/state.ts";
import { buildTcpPacket, parseTcpPacket, tcpFlags, tcpPacketHeaderBytes } from "../../host/dataplane/packets/packet.ts";
import { probeSourceFor } from "../../host/dataplane/packets/probe-source.ts";
import { decodeProof, encodeProof } from "../../host/dataplane/packets/proof.ts";

/**
 * The answer to a complete, well-formed proof request through one of the state's links; undefined for other packets.
 */
export function answerProof(
  packet: Uint8Array,
  state: AgentState,
): { readonly packet: Uint8Array; readonly destination: IpAddress } | undefined {
  const tcp = parseTcpPacket(packet);
  const proof = tcp === undefined ? undefined : decodeProof(tcp.payload);
  if (tcp === undefined || proof === undefined || proof.kind !== "request") return undefined;
  const link = entriesWith(state.links, "id", proof.link).find(({ ownerEnd }) => ownerEnd);
  const family = familyOf(tcp.destination);
  const whole = packet.length === proof.mtu && tcp.payload.length === proof.mtu - tcpPacketHeaderBytes(family);
  if (link === undefined || !whole || tcp.destination !== link.localPrivate) return undefined;
  if (tcp.source !== probeSourceFor(link.localPrivate, state.probeSource)) return undefined;
  const answer = buildTcpPacket({
    source: link.localPrivate,
    destination: tcp.source,
    sourcePort: link.id,
    destinationPort: tcp.sourcePort,
    sequence: tcp.acknowledgement,
    acknowledgement: tcp.sequence,
    flags: tcpFlags.psh | tcpFlags.ack,
    payload: encodeProof({ ...proof, kind: "reply" }, family),
  });
  // The kernel checks the size before the rules choose the channel, and the clients' device may have a smaller MTU.
  return { packet: answer, destination: link.hostAddress === undefined ? tcp.source : link.peerPrivate };
}
