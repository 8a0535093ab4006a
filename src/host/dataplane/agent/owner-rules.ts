/** The owner's rules for packets that arrive through a channel, and for the replies to them. */

import type { IpAddress } from "../../../core/flow/address.ts";
import { type AgentAddress, hasSwitched, type LinkId } from "../../../core/node/state.ts";
import type { Rule } from "../nft/hook-chains.ts";
import { isPortUnreachable } from "../nft/icmp-errors.ts";
import { arrivedMark, connectionMark } from "../nft/mark.ts";
import { counterName, logGroups, setName } from "../nft/names.ts";
import { portSet, stayingEgress } from "../nft/port-rules.ts";
import { markEgress } from "./carriers.ts";
import { afterFlip } from "./edge-rules.ts";
import { synRefusal } from "./offer-rules.ts";
import { divertedLink, type EgressEntry, opens, ownOpens } from "./own-opens.ts";
import { acceptAttached, mayTranslate } from "./passing-host.ts";
import { restoreSource } from "./recalled-links.ts";
import { type Chain, openingTtl, pureSyn, type RuleScope, synAck } from "./rule-scope.ts";

/**
 * Lets a SYN from a channel reach only an existing connection, never a listener, unless the holder has decided that it
 * may open one. A holder behind a relay gets all its connections this way.
 */
export function neverOpen(scope: RuleScope, address: IpAddress): string[] {
  const { daddr, ttl } = scope.words;
  if (scope.addressesAt(address).some(({ egress }) => egress.kind === "relayed")) return [];
  const arrived = `${pureSyn} ${scope.hasMark(arrivedMark(scope.host.marks))}`;
  const owned = scope.addressesAt(address).length > 0;
  const bound = owned ? `${daddr} . tcp dport != ${scope.set(setName.ofAddress("bound", address))} ` : "";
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
  const { daddr, flowIn } = scope.words;
  if (!hasSwitched(address.egress)) return [];
  const { link } = address.egress;
  const arrived = scope.hasMark(arrivedMark(scope.host.marks));
  const reopening = scope.set(setName.ofLink("reopening", link));
  const ended = `tcp flags & rst == rst ${arrived} ${flowIn} ${reopening} ct expiration <= ${resetEntrySeconds}s`;
  return [
    `${pureSyn} ${arrived} ct state established update ${reopening} { ${flowIn} timeout ${reopeningSeconds}s }`,
    `${ended} ${scope.count(counterName("superseded", link), daddr)} delete ${reopening} { ${flowIn} }`,
  ];
}

/** Catches proof packets, which arrive and are routed like followed packets. The agent gets a copy and answers it. */
export function catchProofs(scope: RuleScope): Rule[] {
  const { saddr, daddr } = scope.words;
  return scope.byLink(
    "proofs",
    scope.ownKey(daddr),
    scope.ownedLinks,
    ({ id }) => `${daddr} . tcp dport ${scope.table("own_proofs", id)} log group ${logGroups.proofAtOwner} drop`,
    `${saddr} ${scope.state.probeSource} ${scope.hasMark(arrivedMark(scope.host.marks))}`,
  );
}

/** The chains for external packets that leave with the private address. Each finds that address in another field. */
export function egressChains(scope: RuleScope, address: AgentAddress): Chain[] {
  if (address.egress.kind === "normal") return [];
  const { saddr, daddr } = scope.words;
  const staying = stayingEgress(scope, address);
  const first = [...acceptAttached(scope), ...staying.map(({ name }) => `jump ${name}`)];
  const translated = [
    ["egress_reply", `ct original ${daddr}`],
    ["egress_masqueraded", `ct reply ${daddr}`],
  ] as const;
  const chains = [["egress", saddr] as const, ...(mayTranslate(scope) ? translated : [])].map(([kind, own]) => ({
    name: scope.chain(kind, address.private),
    rules: [...first, ...egress(scope, address, { own, accept: "accept" }), "accept"],
  }));
  return [...staying, ...chains, ...divertedEgress(scope, address)];
}

/** For a container's first packet, which has borrowed the own address as its source (own-opens.ts). */
function divertedEgress(scope: RuleScope, address: AgentAddress): Chain[] {
  if (divertedLink(scope, address) === undefined) return [];
  const accept = `${restoreSource(scope)} accept`;
  const rules = [
    ...acceptAttached(scope, "", accept),
    ...(address.moving ? [`meta l4proto . th sport ${portSet(address.moving.ports)} ${accept}`] : []),
    ...egress(scope, address, { own: scope.words.saddr, accept }),
    accept,
  ];
  return [{ name: scope.chain("egress_diverted", address.private), rules }];
}

/**
 * Chooses the path of external packets from a private address. A connection counts as new only if this host has sent
 * its first SYN after the switch. All others count as old, even if connection tracking does not know them.
 *
 * New connections go through the channel whatever the return path is, because the gateways send their answers to the
 * holder. They are not counted, so that they don't prolong the drain.
 */
function egress(scope: RuleScope, address: AgentAddress, entry: EgressEntry): string[] {
  const { own, accept } = entry;
  const old = connectionMark(scope.host.marks, "old", address.generation);
  const cutDatagrams = address.cut ? ["meta l4proto udp drop"] : [];
  switch (address.egress.kind) {
    case "normal":
      return [];
    case "armed":
      return [`${opens} ${scope.setConnectionMark(old)}`, ...afterFlip(scope, address, own, accept)];
    case "channel":
      return [
        ...afterFlip(scope, address, own, accept),
        ...ownOpens(scope, address, address.egress.link, entry),
        ...cutDatagrams,
        ...markEgress(scope, address.egress.link, own, "", countReturned(scope, address.egress.link, entry)),
      ];
    case "relay":
      return [...ownOpens(scope, address, address.egress.link, entry), ...cutDatagrams];
    case "relayed":
      return markEgress(scope, address.egress.link, own);
    case "direct":
      return [
        `${own} . ${scope.words.outbound} ${scope.set(setName.ofLink("muted", address.egress.link))} drop`,
        ...ownOpens(scope, address, address.egress.link, entry),
        ...cutDatagrams,
        ...ownAnswers(scope, address.egress.link, entry),
      ];
    default:
      throw new RangeError(`unknown egress ${address.egress satisfies never}`);
  }
}

/**
 * Rules for direct return: the host sends its replies to the clients itself.
 *
 * Datagrams go through the channel, so that the holder's kernel learns their flows.
 *
 * SYN-ACKs go through the channel: around the flip both hosts may have received the same SYN, and the holder lets only
 * one of them answer. So do refusals, because the holder may then take the flow (offer-rules.ts). Resets are not counted,
 * because they don't prove an open connection: the host also sends them in response to strangers.
 */
function ownAnswers(scope: RuleScope, link: LinkId, entry: EgressEntry): string[] {
  const { own, accept } = entry;
  const counted = countReturned(scope, link, entry);
  return [
    ...["meta l4proto udp", synAck].flatMap((packet) => markEgress(scope, link, own, packet, counted)),
    ...[synRefusal, isPortUnreachable(scope.family)].flatMap((refusal) =>
      markEgress(scope, link, own, refusal, accept),
    ),
    `tcp flags & rst == rst ${accept}`,
    `meta l4proto tcp ${counted}`,
  ];
}

function countReturned(scope: RuleScope, link: LinkId, { own, accept }: EgressEntry): string {
  return `${scope.count(counterName("returned", link), own)} ${accept}`;
}
