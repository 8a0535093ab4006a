/** The owner's rules for packets that arrive through a channel, and for the replies to them. */

import type { IpAddress } from "../../../core/flow/address.ts";
import { type AgentAddress, hasSwitched, type LinkId } from "../../../core/node/state.ts";
import { isPortUnreachable } from "../nft/icmp-errors.ts";
import { each, type Rule } from "../nft/hook-chains.ts";
import { arrivedMark, connectionMark, packetMark } from "../nft/mark.ts";
import { chainFor, counterName, logGroups, setName } from "../nft/names.ts";
import { afterFlip } from "./edge-rules.ts";
import { synRefusal } from "./offer-rules.ts";
import { opens, ownOpens } from "./own-opens.ts";
import { openingTtl, pureSyn, type RuleScope, synAck } from "./rule-scope.ts";

/**
 * Lets a SYN from a channel reach only an existing connection, never a listener, unless the holder has decided that it
 * may open one. A holder behind a relay gets all its connections this way.
 */
export function neverOpen(scope: RuleScope, address: IpAddress): string[] {
  const { daddr, ttl } = scope.words;
  if (scope.addressesAt(address).some(({ egress }) => egress.kind === "relayed")) return [];
  const arrived = `${pureSyn} ${scope.hasMark(arrivedMark(scope.host.marks))} ${daddr} ${address}`;
  const owned = scope.addressesAt(address).length > 0;
  const bound = owned ? `tcp dport != ${scope.set(setName.ofAddress("bound", address))} ` : "";
  return [
    `${arrived} ${ttl} ${openingTtl - 1} accept`,
    `${arrived} ct state established,related accept`,
    `${arrived} ${bound}socket wildcard 0 accept`,
    `${arrived} drop`,
  ];
}

/**
 * Long enough for the client's SYN retransmissions after 1, 3 and 7 s, and for its immediate answer to the owner's
 * challenge ACK.
 */
const reopeningSeconds = 15;
/** Timeout of the tracking entry of a connection that was reset. For an open connection it is minutes or more. */
const resetEntrySeconds = 10;

/**
 * Counts superseded connections: the client has sent a new SYN with the same ports, the owner has answered with a
 * challenge ACK (RFC 5961), and the client's reset has ended the old connection.
 *
 * Connection tracking takes a reset for the end only if it has the expected sequence number, as TCP does. A rule can
 * see that from the short timeout of the entry. Each connection is counted once, even if the reset is repeated.
 */
export function countSuperseded(scope: RuleScope, address: AgentAddress): string[] {
  const { daddr, inbound } = scope.words;
  if (!hasSwitched(address.egress)) return [];
  const { link } = address.egress;
  const arrived = `${scope.hasMark(arrivedMark(scope.host.marks))} ${daddr} ${address.private}`;
  const reopening = scope.set(setName.ofLink("reopening", link));
  const ended = `tcp flags & rst == rst ${arrived} ${inbound} ${reopening} ct expiration <= ${resetEntrySeconds}s`;
  return [
    `${pureSyn} ${arrived} ct state established update ${reopening} { ${inbound} timeout ${reopeningSeconds}s }`,
    `${ended} counter name ${counterName("superseded", link)} delete ${reopening} { ${inbound} }`,
  ];
}

/** Catches proof packets, which arrive and are routed like followed packets. The agent gets a copy and answers it. */
export function catchProofs(scope: RuleScope): Rule[] {
  const { saddr, daddr } = scope.words;
  return each("proofs", scope.ownedLinks, (link) => {
    const proof = `${saddr} ${scope.state.probeSource} ${daddr} ${link.localPrivate} tcp dport ${link.id}`;
    return `${scope.hasMark(arrivedMark(scope.host.marks))} ${proof} log group ${logGroups.proofAtOwner} drop`;
  });
}

/**
 * Chooses the path of external packets from a private address. A connection counts as new only if this host has sent
 * its first SYN after the switch. All others count as old, even if connection tracking does not know them.
 *
 * New connections go through the channel whatever the return path is, because the gateways send their answers to the
 * holder. They are not counted, so that they don't prolong the drain.
 */
export function egress(scope: RuleScope, address: AgentAddress): string[] {
  const { outbound } = scope.words;
  const { marks } = scope.host;
  const old = connectionMark(marks, "old", address.generation);
  const datagrams = `meta l4proto udp goto ${scope.chain("udp_egress", address.private)}`;
  switch (address.egress.kind) {
    case "normal":
      return [];
    case "armed":
      return [`${opens} ${scope.setConnectionMark(old)}`, ...afterFlip(scope, address)];
    case "channel":
      return [
        ...afterFlip(scope, address),
        ...ownOpens(scope, address, address.egress.link),
        datagrams,
        scope.setMark(packetMark(marks, "egress", address.egress.link)),
        `counter name ${counterName("returned", address.egress.link)} accept`,
      ];
    case "relay":
      return [...ownOpens(scope, address, address.egress.link), datagrams];
    case "relayed":
      return [scope.setMark(packetMark(marks, "egress", address.egress.link))];
    case "direct":
      return [
        `${outbound} ${scope.set(setName.ofLink("muted", address.egress.link))} drop`,
        ...ownOpens(scope, address, address.egress.link),
        datagrams,
        ...ownAnswers(scope, address.egress.link),
      ];
    default:
      throw new RangeError(`unknown egress ${address.egress satisfies never}`);
  }
}

/**
 * Rules for direct return: the host sends its replies to the clients itself.
 *
 * SYN-ACKs go through the channel: around the flip both hosts may have received the same SYN, and the holder lets only
 * one of them answer. So do refusals, because the holder may then take the flow (offer-rules.ts). Resets are not counted,
 * because they don't prove an open connection: the host also sends them in response to strangers.
 */
function ownAnswers(scope: RuleScope, link: LinkId): string[] {
  const returned = counterName("returned", link);
  const toChannel = scope.setMark(packetMark(scope.host.marks, "egress", link));
  return [
    `${synAck} ${toChannel} counter name ${returned} accept`,
    ...[synRefusal, isPortUnreachable(scope.family)].map((refusal) => `${refusal} ${toChannel} accept`),
    "tcp flags & rst == rst accept",
    `meta l4proto tcp counter name ${returned} accept`,
  ];
}
