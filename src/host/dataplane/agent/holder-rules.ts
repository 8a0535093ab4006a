/**
 * The holder's rules. They decide which instance gets a packet that arrives for a followed address, and handle return
 * traffic from the owners.
 *
 * SPEC.md lists the same decisions in its table about the holder.
 */

import type { AgentAddress, Link, LinkId } from "../../../core/node/state.ts";
import type { Rule } from "../nft/hook-chains.ts";
import { formatMark, hasRole, isFollowedOriginal } from "../nft/mark.ts";
import { when } from "../nft/matches.ts";
import { counterName, type FollowSet, halfSeconds, logGroups, ownSynSeconds, setName } from "../nft/names.ts";
import { tracksAnswers } from "./container-clients.ts";
import { newFlowRules } from "./new-flow-rules.ts";
import { holderBehind, isDrainingRelay } from "./new-flows.ts";
import { learnOpened, learnQuestion } from "./own-opens.ts";
import { freeResetPorts } from "./port-clashes.ts";
import { fromHolder, relaySegments } from "./relay-rules.ts";
import {
  type Chain,
  isLasting,
  isTracked,
  keepOpen,
  openSeconds,
  pureSyn,
  type RuleScope,
  synAck,
} from "./rule-scope.ts";
import { freeEndedPorts, mayReopen } from "./share-rules.ts";
import { datagramsFromOwner } from "./udp-rules.ts";

const revived = (scope: RuleScope, { id }: Link): string => scope.set(setName.ofLink("revived", id));

export function keepForDeadOwner(scope: RuleScope, link: Link): string[] {
  const { saddr, daddr } = scope.words;
  if (!link.ownerDead) return [];
  return [`${saddr} != ${scope.state.probeSource} ${daddr} . meta nfproto != ${revived(scope, link)} ${scope.keep}`];
}

/**
 * Sends a packet for the own address into the channel, translated statelessly and without connection tracking. The rules that
 * lead here count the packet if it has to be counted. A packet that is tracked already only gets its mark here:
 * translated-rules.ts sends it after the host's NAT.
 */
export function toOwner(scope: RuleScope, link: Link): string[] {
  const { daddr } = scope.words;
  const [identify, mark] = scope.markAs("followed", link.id, daddr);
  return [
    ...keepForDeadOwner(scope, link),
    `notrack ${identify}`,
    `${mark} ${isTracked} accept`,
    `${scope.count(counterName("entered", link.id), daddr)} ${daddr} set ${scope.peerOf(link, daddr)} accept`,
    "accept",
  ];
}

/**
 * Handles return traffic. The packet has the own address while it meets the sets, and is routed with the peer's. It is marked
 * first, so that a full set costs a flow its entry but never a packet. Flows that the tracker knows come next: they are nearly all
 * of the traffic, and take only one look-up.
 */
export function returnChains(scope: RuleScope, link: Link): Chain[] {
  const { saddr, daddr, icmp, flowOut } = scope.words;
  const { probeSource } = scope.state;
  const { id, hostAddress, ownerDead } = link;
  const [name, learning] = [scope.chain("return_link", id), scope.chain("learn_link", id)];
  const asOwn = hostAddress === undefined ? `${saddr} set ${saddr} map ${scope.table("own_of_served", id)} ` : "";
  const [identify, mark] = scope.markAs("returned", id, saddr);
  const enter = `notrack ${asOwn}${identify}`;
  const pass = `${saddr} set ${scope.peerOf(link, saddr)} accept`;
  const answered = `${daddr} ${probeSource} ${icmp} type echo-reply jump ${scope.chain("probe_link", id)}`;
  if (!scope.follows(link))
    return [{ name, rules: [`${daddr} != ${probeSource} accept`, enter, mark, answered, pass, "accept"] }];
  const rulesOf = (first: string, last: string): string[] => [
    first,
    ...when(ownerDead === true, `add ${revived(scope, link)} { ${saddr} . meta nfproto }`),
    `${mark} ${flowOut} ${scope.set(setName.ofLink("follow", id))} ${scope.count(counterName("returned", id), saddr)} ${last}`,
    answered,
    `${daddr} != ${probeSource} jump ${learning}`,
    last,
  ];
  const tracked = when(tracksAnswers(scope, link), {
    name: scope.chain("tracked_return_link", id),
    rules: rulesOf(identify, "accept"),
  });
  const isForHost = `meta l4proto tcp ${daddr} != ${probeSource} fib daddr type local`;
  return [
    { name, rules: [...tracked.map((chain) => `${isForHost} goto ${chain.name}`), ...rulesOf(enter, pass), "accept"] },
    ...tracked,
    { name: learning, rules: learn(scope, link) },
  ];
}

/**
 * Learns from the owner's other packets, and returns unless it refuses one.
 *
 * Only packets that prove an open flow are counted. Resets and ICMP errors don't prove one, because the owner also
 * sends them in response to strangers. Packets after the end of a flow don't either. Nor do the connections that
 * the owner opens during its drain (own-opens.ts).
 */
function learn(scope: RuleScope, link: Link): string[] {
  const { saddr, flowOut } = scope.words;
  const set = (kind: FollowSet) => scope.set(setName.ofLink(kind, link.id));
  const count = scope.count(counterName("returned", link.id), saddr);
  const first = [
    ...learnQuestion(scope, link.id),
    ...datagramsFromOwner(scope, link),
    "meta l4proto != tcp return",
    `${pureSyn} jump ${scope.chain("clash_link", link.id)}`,
  ];
  const holder = scope
    .addressesAt(link.localPrivate)
    .map(holderBehind)
    .find((follow) => follow?.link === link.id);
  if (holder !== undefined) return [...first, ...fromHolder(scope, holder)];
  return [
    ...first,
    `${flowOut} ${set("own_syn")} ${scope.count(counterName("refused", link.id), saddr)} drop`,
    `tcp flags & rst == rst ${flowOut} ${set("opened")} update ${set("opened")} { ${flowOut} timeout ${openSeconds.brief}s }`,
    "tcp flags & rst == rst return",
    `${synAck} update ${set("half")} { ${flowOut} timeout ${halfSeconds}s }`,
    `${synAck} ${count} return`,
    ...learnOpened(scope, link.id),
    `${flowOut} ${set("closing")} return`,
    `${count} update ${set("learnt")} { ${flowOut} }`,
  ];
}

export function decisionChains(scope: RuleScope, address: AgentAddress): Chain[] {
  const opening = newFlowRules(scope, address, "tcp");
  // A relay decides after connection tracking, which knows its own connections.
  const asksList = opening.length > 0 && holderBehind(address) === undefined;
  return [
    ...(opening.length === 0 ? [] : [{ name: scope.chain("new", address.private), rules: opening }]),
    { name: scope.chain("decide", address.private), rules: [...decide(scope, address), "accept"] },
    { name: scope.chain("syn", address.private), rules: [...decideSyn(scope, address, asksList), "accept"] },
    { name: scope.chain("unknown", address.private), rules: [...decideUnknown(scope, address), "accept"] },
  ];
}

/**
 * Rules 2 to 5: decisions that need only the packet and the sets. A handshake that the holder has accepted stays with
 * the holder, even if the tracker later reports a half-open connection of the owner with the same tuple.
 */
function decide(scope: RuleScope, address: AgentAddress): string[] {
  const { daddr, flowIn } = scope.words;
  const to = (kind: FollowSet) =>
    address.follows.map(({ link }) => {
      const count =
        kind === "closing" || kind === "opened" ? "" : `${scope.count(counterName("followed", link), daddr)} `;
      return `${flowIn} ${scope.set(setName.ofLink(kind, link))} ${count}goto ${scope.chain("follow_link", link)}`;
    });
  return [
    `${pureSyn} goto ${scope.chain("syn", address.private)}`,
    ...to("follow"),
    ...freeResetPorts(scope, address),
    ...freeEndedPorts(scope, address),
    ...taken(scope, address),
    `${flowIn} ${scope.set(setName.ofAddress("own_open", address.private))} ${scope.keep}`,
    ...to("opened"),
    ...to("learnt"),
    ...to("half"),
    ...to("closing"),
  ];
}

function decideSyn(scope: RuleScope, address: AgentAddress, asksList: boolean): string[] {
  const { daddr, flowIn } = scope.words;
  const set = (kind: FollowSet, link: LinkId) => scope.set(setName.ofLink(kind, link));
  const toOwnerOf = (link: LinkId) => `${mayReopen(scope, address, link)}goto ${scope.chain("opening_link", link)}`;
  return [
    ...taken(scope, address),
    ...address.follows.flatMap(({ link }) => [
      `${flowIn} ${set("half", link)} ${scope.count(counterName("followed", link), daddr)} ${toOwnerOf(link)}`,
      `${flowIn} ${set("follow", link)} ${toOwnerOf(link)}`,
      // The owner's ACK from TIME_WAIT is learnt too, and no event ends that flow. An open connection answers, and is learnt again.
      `${flowIn} ${set("learnt", link)} delete ${set("learnt", link)} { ${flowIn} } ${toOwnerOf(link)}`,
      `${flowIn} ${set("opened", link)} goto ${scope.chain("opening_link", link)}`,
    ]),
    ...address.follows.map(
      ({ link }) => `${flowIn} ${set("closing", link)} delete ${set("closing", link)} { ${flowIn} }`,
    ),
    ...(asksList ? [`jump ${scope.chain("new", address.private)}`] : []),
    ...address.follows.flatMap(({ link }) => {
      const forget = `delete ${set("own_syn", link)} { ${flowIn} }`;
      if (address.egress.kind === "relay") return [`${flowIn} ${set("own_syn", link)} ${forget}`];
      // The agent writes `adding`, reads `own_syn`, and moves the flow from `adding` to `follow` (flow-writer.ts). These
      // rules write `own_syn`, and then read the other two in that order. So at least one side sees the other's entry.
      return [
        `update ${set("own_syn", link)} { ${flowIn} timeout ${ownSynSeconds}s }`,
        `${flowIn} ${set("adding", link)} ${forget} ${toOwnerOf(link)}`,
        `${flowIn} ${set("follow", link)} ${forget} ${toOwnerOf(link)}`,
      ];
    }),
  ];
}

/** Accepts packets of handshakes that the holder has accepted itself. A relay accepts those that its holder has refused. */
function taken(scope: RuleScope, address: AgentAddress): string[] {
  const { flowIn } = scope.words;
  if (isDrainingRelay(address))
    return [`${flowIn} ${scope.set(setName.ofAddress("taken", address.private))} ${scope.keep}`];
  if (address.egress.kind === "relay") return [];
  return address.follows.map(({ link }) => `${flowIn} ${scope.set(setName.ofLink("own_syn", link))} ${scope.keep}`);
}

/**
 * Remembers the holder's connections. No rule finds the socket of a container, or tells a connection from a listener at exactly
 * this address. So after a flush of connection tracking, their packets would go to the owner, which would reset them.
 */
function noteTracked(scope: RuleScope, { follows }: AgentAddress): string[] {
  const note = (seconds: number): string =>
    follows
      .map(({ link }) => keepOpen(scope.set(setName.ofLink("own_tracked", link)), scope.words.flowIn, seconds))
      .join(" ");
  return [`${isLasting} ${note(openSeconds.lasting)} accept`, `ct status assured ${note(openSeconds.brief)} accept`];
}

/** Rules 6 and 7, which run after connection tracking. */
function decideUnknown(scope: RuleScope, address: AgentAddress): string[] {
  const { daddr, flowIn } = scope.words;
  const holder = holderBehind(address);
  if (holder !== undefined) return relaySegments(scope, address, holder);
  const known = [
    ...noteTracked(scope, address),
    `meta mark & ${formatMark(scope.host.marks.mask)} != 0 accept`,
    // An entry without a reply proves nothing, because this packet may have created it.
    "ct status seen-reply accept",
    // Rule 4, also if `own_syn` had no room for the handshake.
    `${pureSyn} ${scope.keep}`,
    ...taken(scope, address),
    ...address.follows.flatMap(({ link }) =>
      (["own", "own_tracked"] as const).map(
        (kind) => `${flowIn} ${scope.set(setName.ofLink(kind, link))} ${scope.keep}`,
      ),
    ),
    `${daddr} . tcp dport != ${scope.set(setName.ofAddress("bound", address.private))} socket wildcard 0 ${scope.keep}`,
  ];
  const [only, ...others] = address.follows;
  if (only === undefined) return known;
  const ask = `${scope.limit("lookup_rate", only.link, daddr)} log group ${logGroups.unknown} snaplen 128`;
  const count = scope.count(counterName("unknown", only.link), daddr);
  if (others.length > 0) return [...known, ask, `${count} drop`];
  const policy = only.settled ? only.unknown : "follow";
  switch (policy) {
    case "follow":
      return [
        ...known,
        `${scope.limit("unknown_rate", only.link, daddr)} drop`,
        ask,
        `${count} goto ${scope.chain("follow_link", only.link)}`,
      ];
    case "drop":
      return [...known, ask, `${count} drop`];
    case "reset":
      return [...known, ask, `${count} reject with tcp reset`];
    default:
      throw new RangeError(`unknown policy ${policy satisfies never}`);
  }
}

/**
 * Rewrites the source addresses after routing, and counts the packets towards the owners that have come this far. Before
 * routing, the kernel would drop packets with the host's own source address as martians. on-host-rules.ts counts the packets of an
 * address that the host has itself.
 */
export function returnSources(scope: RuleScope): Rule[] {
  const { saddr, daddr } = scope.words;
  const returned = hasRole(scope.host.marks, "returned");
  return scope.byLink("sources", scope.idKey, scope.heldLinks, ({ id, hostAddress, localPrivate, peerPrivate }) => {
    const left = (field: string): string => scope.count(counterName("left", id), field);
    const isRelayed = scope.addressesAt(localPrivate).some((address) => holderBehind(address)?.link === id);
    const countAnswer = when(isRelayed, `${returned} ${synAck} ${left(saddr)}`);
    // The holder's own errors may have the mark too, but not the owner's address.
    if (hostAddress !== undefined)
      return [`${returned} ${saddr} ${peerPrivate} ${saddr} set ${scope.ownOfMark(id)}`, ...countAnswer];
    return [
      ...countAnswer,
      `${returned} ${saddr} set ${saddr} map ${scope.table("own_of_served", id)} accept`,
      `${isFollowedOriginal(scope.host.marks)} ${left(daddr)}`,
    ];
  });
}
