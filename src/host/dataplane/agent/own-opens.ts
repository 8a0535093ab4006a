/**
 * Connections and UDP questions that an owner begins during its drain. They go through the channel with their own ports,
 * and the holder learns them from their packets. They must not prolong the drain (invariant D21).
 *
 * The owner tags their packets by the time to live. So a holder also recognises them midway: after it has lost its sets, or
 * when the address has moved on.
 */

import type { Protocol } from "../../../core/flow/flow.ts";
import type { AgentAddress, Link, LinkId } from "../../../core/node/state.ts";
import type { Rule } from "../nft/hook-chains.ts";
import { connectionMark, formatMark, hasRole, packetMark } from "../nft/mark.ts";
import { counterName, divertedSet, logGroups, setName } from "../nft/names.ts";
import { markEgress } from "./carriers.ts";
import { mayTranslate } from "./passing-host.ts";
import { changeNotedPorts } from "./port-clashes.ts";
import { borrowSource, pairOf, recallLink, rememberChain, restoreSource } from "./recalled-links.ts";
import { type Chain, isLasting, keepOpen, openSeconds, pureSyn, questionPorts, type RuleScope } from "./rule-scope.ts";

/** How a packet has reached an egress chain. */
export interface EgressEntry {
  /** The field that has the own address. */
  readonly own: string;
  /** Ends a rule that accepts the packet. */
  readonly accept: string;
}

export const opens = `${pureSyn} ct state new`;

/** `lasting`: an established connection. `brief`: a handshake, a connection that ends, or a question. */
const tags = { lasting: 255, brief: 254 } as const;
/** The time to live with which tagged packets leave the holder. */
const usualTtl = 64;

const firstDatagram = "meta l4proto udp ct state new ct direction original";
const resendLimit = "limit rate 2000/second burst 2000 packets";

/** The first datagram of a conversation that this host begins as a client. */
function asks(scope: RuleScope, link: LinkId, own: string): string {
  const isNoFlow = (["udp_sent", "udp_heard"] as const).map(
    (kind) => `${own} . ${scope.words.outboundDatagram} != ${scope.set(setName.ofLink(kind, link))}`,
  );
  return `${firstDatagram} udp sport ${questionPorts} ${own} . udp sport != ${scope.set(setName.ofLink("udp_served", link))} ${isNoFlow.join(" ")}`;
}

/** Matches the flows that have begun at this host since the switch. */
export function isFresh(scope: RuleScope, { generation }: AgentAddress): string {
  return scope.connectionHas("==", connectionMark(scope.host.marks, "new", generation));
}

/** Owner: sends what it has opened since the switch through the channel. A relay sends it by its own routes. */
export function ownOpens(
  scope: RuleScope,
  address: AgentAddress,
  link: LinkId,
  { own, accept }: EgressEntry,
): string[] {
  const { marks } = scope.host;
  const fresh = isFresh(scope, address);
  const isNotOld = scope.connectionHas("!=", connectionMark(marks, "old", address.generation));
  const note = scope.setConnectionMark(connectionMark(marks, "new", address.generation));
  return [
    `${opens} ${isNotOld} ${note}`,
    `${asks(scope, link, own)} ${isNotOld} ${note}`,
    ...(address.egress.kind === "relay" ? [`${fresh} ${accept}`] : markEgress(scope, link, own, fresh, accept)),
  ];
}

/** Owner, after routing. A UDP conversation that goes on gets no tag, so that the holder learns it like any other flow. */
export function tagOpened(scope: RuleScope, address: AgentAddress): string[] {
  const { ttl } = scope.words;
  if (address.egress.kind !== "channel" && address.egress.kind !== "direct") return [];
  const fresh = isFresh(scope, address);
  return [
    `${fresh} meta l4proto tcp ${isLasting} ${ttl} set ${tags.lasting} accept`,
    `${fresh} meta l4proto tcp ${ttl} set ${tags.brief} accept`,
    `${fresh} meta l4proto udp ct status & assured == 0 ${ttl} set ${tags.brief} accept`,
  ];
}

/** Holder: learns the owner's question. It does not count as a flow. */
export function learnQuestion(scope: RuleScope, link: LinkId): string[] {
  const { ttl, datagramOut } = scope.words;
  const question = `meta l4proto udp ${ttl} ${tags.brief}`;
  return [
    `${question} jump ${scope.chain("clash_link", link)}`,
    `${question} ${ttl} set ${usualTtl} update ${scope.set(setName.ofLink("asked", link))} { ${datagramOut} } return`,
  ];
}

/** Holder: learns the owner's connection. An agent before version 0.3.0 tags nothing, so its SYN has to do. */
export function learnOpened(scope: RuleScope, link: LinkId): string[] {
  const { ttl, flowOut } = scope.words;
  const set = scope.set(setName.ofLink("opened", link));
  const learn = (seconds: number) => `${keepOpen(set, flowOut, seconds)} return`;
  return [
    `${ttl} ${tags.lasting} ${ttl} set ${usualTtl} ${learn(openSeconds.lasting)}`,
    `${ttl} ${tags.brief} ${ttl} set ${usualTtl} ${learn(openSeconds.brief)}`,
    `${pureSyn} ${learn(openSeconds.lasting)}`,
    `${flowOut} ${set} ${learn(openSeconds.lasting)}`,
  ];
}

/**
 * Applies the rules for new connections to containers behind this host's NAT. Only the result of the NAT shows that a
 * packet leaves from the private address, too late for another route. So both addresses of a container's first
 * packet to a destination are remembered, and the agent sends that packet again. Packets between these addresses take the
 * channel, and baton translates them before the host's NAT can.
 *
 * The rules run after the translation of destinations, because the set has the destinations that packets leave with.
 */
export function translatedOpens(scope: RuleScope): Rule[] {
  const left = scope.state.addresses.filter((address) => divertedLink(scope, address) !== undefined);
  if (left.length === 0) return [];
  const isNew = "ct state new";
  const divertFresh = (address: AgentAddress): string =>
    `${isFresh(scope, address)} goto ${scope.chain("egress_masqueraded", address.private)}`;
  return [
    `meta mark & ${formatMark(scope.host.marks.mask)} != 0 accept`,
    `${isNew} ${recallLink(scope)}`,
    // This role has no bits, so the mark has only the id.
    ...scope.byLink("known", scope.markKey("probe"), divertedLinks(scope), (link) => divertKnown(scope, link), isNew),
    `${isNew} ${scope.setMark(0)}`,
    ...scope.byAddress("fresh", `ct reply ${scope.words.daddr}`, left, divertFresh, "ct direction original"),
  ];
}

/** The link that takes the connections that containers open from the address, if they need one. */
export function divertedLink(scope: RuleScope, address: AgentAddress): LinkId | undefined {
  const { egress } = address;
  const hasLeft = egress.kind !== "normal" && egress.kind !== "armed";
  return hasLeft && losesAnswers(address) && mayTranslate(scope) ? egress.link : undefined;
}

export function divertedLinks(scope: RuleScope): Link[] {
  const ids = new Set(scope.state.addresses.map((address) => divertedLink(scope, address)));
  return scope.state.links.filter(({ id }) => ids.has(id));
}

/** A relay, and a host of which only ports move, still get the answers to what they open. */
function losesAnswers({ egress, moving }: AgentAddress): boolean {
  return egress.kind !== "relay" && moving?.kind !== "only";
}

/** Owner, after its NAT: notes a container whose first packet has missed the channel. */
export function learnTranslated(scope: RuleScope, address: AgentAddress): string[] {
  const { generation, egress } = address;
  if (egress.kind === "normal" || !losesAnswers(address)) return [];
  const { marks } = scope.host;
  const old = connectionMark(marks, "old", generation);
  const astray = `meta mark & ${formatMark(marks.mask)} == 0`;
  if (egress.kind === "armed") return [`${astray} ${opens} ${scope.setConnectionMark(old)}`];
  if (!mayTranslate(scope)) return [];
  const resend = `jump ${scope.chain("resend", address.private)}`;
  return [
    `${astray} ${opens} ct status snat ${scope.connectionHas("!=", old)} ${resend}`,
    `${astray} ${firstDatagram} ct status snat ${resend}`,
  ];
}

/** Gives the agent the packet as the container has sent it. One with a translated destination has to be repeated. */
export function resendChains(scope: RuleScope, address: AgentAddress): Chain[] {
  const { saddr } = scope.words;
  const link = divertedLink(scope, address);
  if (link === undefined) return [];
  const remember = rememberChain(scope, link);
  const { set, key } = translatedOf(scope, link);
  const resend = (protocol: Protocol) =>
    `meta l4proto ${protocol} update ${set} { ${key} } ct status & dnat == 0 ${resendLimit} ` +
    `${protocol} sport set ct original proto-src ${restoreSource(scope)} log group ${logGroups.resend}`;
  const rules = [
    `jump ${remember.name}`,
    `${key} ${set} return`,
    scope.count(counterName("refused", link), saddr),
    resend("tcp"),
    resend("udp"),
    "drop",
  ];
  return [remember, { name: scope.chain("resend", address.private), rules }];
}

/** The mark has the recalled id. */
function divertKnown(scope: RuleScope, { id, localPrivate }: Link): string[] {
  const { words } = scope;
  const { set, key } = translatedOf(scope, id);
  return [
    `${borrowSource(scope, id)} ${scope.setMark(0)}`,
    `${key} != ${set} ${restoreSource(scope)} return`,
    `jump ${scope.chain("remember_link", id)}`,
    `update ${set} { ${key} } update @${words.named(divertedSet.name)} { ${pairOf(words)} }`,
    `goto ${scope.chain("egress_diverted", localPrivate)}`,
  ];
}

/**
 * Owner, before its NAT, which would choose the address of a tunnel. The port stays unless it is in use. The mark may be that of
 * another link (carriers.ts), so the rules recall the id once more.
 */
export function translateKnown(scope: RuleScope): Rule[] {
  const { words, host } = scope;
  const links = divertedLinks(scope);
  if (links.length === 0) return [];
  const isDiverted = `${hasRole(host.marks, "egress")} meta l4proto { tcp, udp } ${pairOf(words)} @${words.named(divertedSet.name)}`;
  const translate = ({ id, localPrivate }: Link): string[] => [
    borrowSource(scope, id),
    ...markEgress(scope, id, words.saddr),
    ...scope.addressesAt(localPrivate).flatMap((address) => changeNotedPorts(scope, address)),
    words.keepSource(),
  ];
  return [
    `${isDiverted} ${scope.setMark(packetMark(host.marks, "egress", 0))} ${recallLink(scope)}`,
    ...scope.byLink("known", scope.markKey("egress"), links, translate, isDiverted),
  ];
}

/** `key`: of a packet that has the own address as its source. */
function translatedOf(scope: RuleScope, link: LinkId): { readonly set: string; readonly key: string } {
  return { set: scope.set(setName.ofLink("translated", link)), key: `${scope.words.saddr} . ${pairOf(scope.words)}` };
}
