/**
 * Offers a new connection or UDP flow to an instance that may have stopped listening, and handles its refusal.
 *
 * Only the instance's answer shows whether it listens, because its server may be in a container or on another host. So the
 * rules remember each offer, and drop the reset or the ICMP error that refuses it. The client repeats its packet, which then
 * goes to the next entry of the list in new-flows.ts. For a short time, other new flows to that port do so at once.
 */

import { type Protocol, protocols } from "../../../core/flow/flow.ts";
import type { AgentAddress, Follow } from "../../../core/node/state.ts";
import type { Rule } from "../nft/hook-chains.ts";
import { portUnreachable } from "../nft/icmp-errors.ts";
import { logGroups, type OfferSet, ownSynSeconds, setName } from "../nft/names.ts";
import { askedPort } from "./followed-ports.ts";
import { type Candidate, candidatesOf, holderBehind } from "./new-flows.ts";
import type { Chain, RuleScope } from "./rule-scope.ts";

/** A reset that answers a SYN. No other one has the sequence number 0. */
export const synRefusal = "tcp flags & (rst | ack) == (rst | ack) tcp sequence 0";

interface Offer {
  readonly to: Candidate;
  readonly protocol: Protocol;
}

/** A chain that applies `delivery` to a packet, or returns if the candidate has refused its flow or its port. */
export function offerChain(scope: RuleScope, address: AgentAddress, offer: Offer, delivery: readonly string[]): Chain {
  const rules = [...noteOffer(scope, address, offer, scope.words.daddr, `${offer.protocol} dport`), ...delivery];
  return { name: offerChainName(scope, address, offer.to, offer.protocol), rules };
}

/** The same for packets to a relay's holder that the relay's NAT has translated. */
export function translatedOfferChains(scope: RuleScope, address: AgentAddress, to: Follow): Chain[] {
  const own = `ct original ${scope.words.daddr}`;
  return protocols.map((protocol) => ({
    name: scope.chain(`offer_translated_${protocol}`, to.link),
    rules: [
      // nft 1.0 omits `meta l4proto` from its listing, and then can't load that listing.
      ...noteOffer(scope, address, { to, protocol }, own, askedPort).map((rule) => `${protocol} sport != 0 ${rule}`),
      "accept",
    ],
  }));
}

/** `own` and `port`: the fields with what the client has asked. */
function noteOffer(
  scope: RuleScope,
  address: AgentAddress,
  { to, protocol }: Offer,
  own: string,
  port: string,
): string[] {
  const set = setsOf(scope, address, to);
  const flow = `${own} . ${scope.words.saddr} . ${protocol} sport . ${port}`;
  const sender = `${own} . ${scope.words.saddr} . ${port}`;
  const decline = `update ${set(`declined_${protocol}`)} { ${flow} }`;
  return [
    ...(protocol === "udp" ? [`${sender} ${set("retrying")} delete ${set("retrying")} { ${sender} } ${decline}`] : []),
    `${own} . ${port} ${set(`refused_${protocol}`)} ${decline} return`,
    `${flow} ${set(`declined_${protocol}`)} ${decline} return`,
    `update ${set(`offered_${protocol}`)} { ${flow} }`,
  ];
}

export function offerChainName(scope: RuleScope, address: AgentAddress, to: Candidate, protocol: Protocol): string {
  const kind = `offer_${protocol}` as const;
  return to === "relay" ? scope.chain(kind, address.private) : scope.chain(kind, to.link);
}

/** Postrouting, after all translations: there every refusal has the address and the port that the client has asked. */
export function catchRefusals(scope: RuleScope): Rule[] {
  const { saddr } = scope.words;
  const offering = scope.state.addresses.filter((one) => candidatesOf(one).length > 0);
  const lookUp = (kind: "resets" | "unreachable", condition: string): Rule[] =>
    scope.byAddress(kind, saddr, offering, (address) => `jump ${scope.chain(kind, address.private)}`, condition);
  return [...lookUp("resets", synRefusal), ...lookUp("unreachable", portUnreachable(scope.family).matches)];
}

export function refusalChains(scope: RuleScope, address: AgentAddress): Chain[] {
  const candidates = candidatesOf(address);
  const [first] = address.follows;
  if (candidates.length === 0 || first === undefined) return [];
  const { private: own } = address;
  const { quotes, exposePorts, restoreHeader } = portUnreachable(scope.family);
  const resets = candidates.map(
    (from) => `${noteRefusal(scope, address, from, "tcp", { client: "tcp dport", server: "tcp sport" })} drop`,
  );
  const errors = candidates.flatMap((from) =>
    protocols.map((protocol) => {
      const note = noteRefusal(scope, address, from, protocol, { client: "th sport", server: "th dport" });
      return `${quotes(protocol)} ${note} goto ${scope.chain("refusal", own)}`;
    }),
  );
  // The agent deletes the flow's tracking entry. With it, this host's NAT would treat the next datagram like the refused one.
  const report = `${scope.limit("report_rate", first.link, scope.words.saddr)} log group ${logGroups.refused} snaplen 128`;
  return [
    { name: scope.chain("resets", own), rules: resets },
    { name: scope.chain("unreachable", own), rules: [exposePorts, ...errors, restoreHeader] },
    { name: scope.chain("refusal", own), rules: [restoreHeader, report, "drop"] },
  ];
}

/**
 * Matches the refusal of an offer, and records it. A SYN is refused once, so a second refusal reaches the client: then no
 * instance listens. Several datagrams of a flow may be on their way, so its offer stays until it expires.
 */
function noteRefusal(
  scope: RuleScope,
  address: AgentAddress,
  from: Candidate,
  protocol: Protocol,
  ports: { readonly client: string; readonly server: string },
): string {
  const { saddr, daddr } = scope.words;
  const set = setsOf(scope, address, from);
  const flow = `${saddr} . ${daddr} . ${ports.client} . ${ports.server}`;
  return [
    ...(from === "relay" ? [] : [scope.hasMarkOf("returned", from.link)]),
    `${flow} ${set(`offered_${protocol}`)}`,
    `update ${set(`refused_${protocol}`)} { ${saddr} . ${ports.server} }`,
    `update ${set(`declined_${protocol}`)} { ${flow} }`,
    ...(protocol === "udp"
      ? [`update ${set("retrying")} { ${saddr} . ${daddr} . ${ports.server} }`]
      : [`delete ${set("offered_tcp")} { ${flow} }`, ...takeOver(scope, address, from, flow)]),
  ].join(" ");
}

/** Keeps a refused connection at this host, although the trackers report it as the candidate's for a while. */
function takeOver(scope: RuleScope, address: AgentAddress, from: Candidate, flow: string): string[] {
  if (from === "relay") return [];
  const holder = holderBehind(address);
  if (holder === undefined)
    return [`update ${scope.set(setName.ofLink("own_syn", from.link))} { ${flow} timeout ${ownSynSeconds}s }`];
  return from === holder ? [`update ${scope.set(setName.ofAddress("taken", address.private))} { ${flow} }`] : [];
}

function setsOf(scope: RuleScope, address: AgentAddress, candidate: Candidate): (kind: OfferSet) => string {
  return (kind) =>
    scope.set(candidate === "relay" ? setName.ofAddress(kind, address.private) : setName.ofLink(kind, candidate.link));
}
