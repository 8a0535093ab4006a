/**
 * Connections and UDP questions that an owner begins during its drain. They go through the channel with their own ports,
 * and the holder learns them from their packets. They must not prolong the drain (invariant D21).
 *
 * The owner tags their packets by the time to live. So a holder also recognises them midway: after it has lost its sets, or
 * when the address has moved on.
 */

import type { Protocol } from "../../../core/flow/flow.ts";
import { type AgentAddress, hasSwitched, type LinkId } from "../../../core/node/state.ts";
import { each, onlyFor, type Rule } from "../nft/hook-chains.ts";
import { connectionMark, formatMark, packetMark } from "../nft/mark.ts";
import { chainFor, counterName, logGroups, setName } from "../nft/names.ts";
import { mayTranslate } from "./passing-host.ts";
import { type Chain, isLasting, keepOpen, openSeconds, pureSyn, questionPorts, type RuleScope } from "./rule-scope.ts";

export const opens = `${pureSyn} ct state new`;

/** `lasting`: an established connection. `brief`: a handshake, a connection that ends, or a question. */
const tags = { lasting: 255, brief: 254 } as const;
/** The time to live with which tagged packets leave the holder. */
const usualTtl = 64;

const firstDatagram = "meta l4proto udp ct state new ct direction original";
const resendLimit = "limit rate 2000/second burst 2000 packets";

/** The first datagram of a conversation that this host begins as a client. */
function asks({ words }: RuleScope, link: LinkId): string {
  const isNoFlow = (["udp_sent", "udp_heard"] as const).map(
    (kind) => `${words.outboundDatagram} != ${scope.set(setName.ofLink(kind, link))}`,
  );
  return `${firstDatagram} udp sport ${questionPorts} udp sport != ${scope.set(setName.ofLink("udp_served", link))} ${isNoFlow.join(" ")}`;
}

function isFresh(scope: RuleScope, { generation }: AgentAddress): string {
  return scope.connectionHas("==", connectionMark(scope.host.marks, "new", generation));
}

/** Owner: sends what it has opened since the switch through the channel. A relay sends it by its own routes. */
export function ownOpens(scope: RuleScope, address: AgentAddress, link: LinkId): string[] {
  const { marks } = scope.host;
  const route = address.egress.kind === "relay" ? "" : `${scope.setMark(packetMark(marks, "egress", link))} `;
  const isNotOld = scope.connectionHas("!=", connectionMark(marks, "old", address.generation));
  const note = scope.setConnectionMark(connectionMark(marks, "new", address.generation));
  return [
    `${opens} ${isNotOld} ${note}`,
    `${asks(scope, link)} ${isNotOld} ${note}`,
    `${isFresh(scope, address)} ${route}accept`,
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
export function learnQuestion({ words: { ttl, outboundDatagram } }: RuleScope, link: LinkId): string[] {
  const question = `meta l4proto udp ${ttl} ${tags.brief}`;
  return [
    `${question} jump ${scope.chain("clash_link", link)}`,
    `${question} ${ttl} set ${usualTtl} update ${scope.set(setName.ofLink("asked", link))} { ${outboundDatagram} } accept`,
  ];
}

/** Holder: learns the owner's connection. An agent before version 0.3.0 tags nothing, so its SYN has to do. */
export function learnOpened({ words: { ttl, outbound } }: RuleScope, link: LinkId): string[] {
  const set = scope.set(setName.ofLink("opened", link));
  const learn = (seconds: number) => `${keepOpen(set, outbound, seconds)} accept`;
  return [
    `${ttl} ${tags.lasting} ${ttl} set ${usualTtl} ${learn(openSeconds.lasting)}`,
    `${ttl} ${tags.brief} ${ttl} set ${usualTtl} ${learn(openSeconds.brief)}`,
    `${pureSyn} ${learn(openSeconds.lasting)}`,
    `${outbound} ${set} ${learn(openSeconds.lasting)}`,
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
  if (!mayTranslate(scope)) return [];
  const { daddr } = scope.words;
  const left = scope.state.addresses.filter(
    (address) => losesAnswers(address) && address.egress.kind !== "normal" && address.egress.kind !== "armed",
  );
  const divertFresh = (address: AgentAddress): string =>
    `${isFresh(scope, address)} ct direction original ct reply ${daddr} ${address.private} goto ${scope.chain("egress", address.private)}`;
  const known = left.flatMap((address) => divertKnown(scope, address));
  const diverted = [
    ...(left.length > 1 ? onlyFor("known", "ct state new", known) : known),
    ...each("fresh", left, divertFresh),
  ];
  const marked = `meta mark & ${formatMark(scope.host.marks.mask)} != 0 accept`;
  return diverted.length === 0 ? [] : [marked, ...diverted];
}

/** A relay, and a host of which only ports move, still get the answers to what they open. */
function losesAnswers({ egress, moving }: AgentAddress): boolean {
  return egress.kind !== "relay" && moving?.kind !== "only";
}

/** Owner, after its NAT: notes a container whose first packet has missed the channel. */
export function learnTranslated(scope: RuleScope, address: AgentAddress): string[] {
  const { saddr, daddr } = scope.words;
  const { generation, egress } = address;
  if (egress.kind === "normal" || !losesAnswers(address)) return [];
  const { marks } = scope.host;
  const old = connectionMark(marks, "old", generation);
  const astray = `meta mark & ${formatMark(marks.mask)} == 0`;
  if (egress.kind === "armed") return [`${astray} ${opens} ${scope.setConnectionMark(old)}`];
  if (!mayTranslate(scope)) return [];
  const ends = `ct original ${saddr} . ${daddr}`;
  const set = scope.set(setName.ofLink("translated", egress.link));
  return [
    `${astray} ${opens} ct status snat ${scope.connectionHas("!=", old)} ${ends} != ${set} goto ${scope.chain("resend", address.private)}`,
    `${astray} ${firstDatagram} ct status snat ${ends} != ${set} goto ${scope.chain("resend", address.private)}`,
  ];
}

/** Gives the agent the packet as the container has sent it. One with a translated destination has to be repeated. */
export function resendChains(scope: RuleScope, address: AgentAddress): Chain[] {
  const { saddr, daddr } = scope.words;
  const { egress } = address;
  if (egress.kind === "normal" || egress.kind === "armed" || !losesAnswers(address) || !mayTranslate(scope)) return [];
  const remember = `update ${scope.set(setName.ofLink("translated", egress.link))} { ct original ${saddr} . ${daddr} }`;
  const resend = (protocol: Protocol) =>
    `meta l4proto ${protocol} ${remember} ct status & dnat == 0 ${resendLimit} ${protocol} sport set ct original proto-src ` +
    `${saddr} set ct original ${saddr} log group ${logGroups.resend}`;
  const rules = [resend("tcp"), resend("udp"), `counter name ${counterName("refused", egress.link)} drop`];
  return [{ name: scope.chain("resend", address.private), rules }];
}

function divertKnown(scope: RuleScope, address: AgentAddress): string[] {
  const { saddr, daddr } = scope.words;
  const { private: own, egress } = address;
  if (egress.kind === "normal") return [];
  const known = `${isTranslated(scope, egress.link)} update ${scope.set(setName.ofLink("translated", egress.link))} { ${saddr} . ${daddr} }`;
  return [opens, firstDatagram].map((packet) => `${packet} ${known} goto ${scope.chain("egress", own)}`);
}

/** Owner, before its NAT, which would choose the address of a tunnel. The port stays unless it is in use. */
export function translateKnown(scope: RuleScope, address: AgentAddress): string[] {
  const { egress } = address;
  if (!losesAnswers(address) || (egress.kind !== "relayed" && !hasSwitched(egress))) return [];
  const diverted = scope.hasMark(packetMark(scope.host.marks, "egress", egress.link));
  const translate = scope.words.snatTo(address.private);
  return [`${diverted} ${isTranslated(scope, egress.link)} meta l4proto { tcp, udp } ${translate}`];
}

function isTranslated(scope: RuleScope, link: LinkId): string {
  const { saddr, daddr } = scope.words;
  return `${saddr} . ${daddr} ${scope.set(setName.ofLink("translated", link))}`;
}
