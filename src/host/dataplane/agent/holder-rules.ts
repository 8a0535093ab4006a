/**
 * The holder's rules. They decide which instance gets a packet that arrives for a followed address, and handle return
 * traffic from the owners.
 *
 * SPEC.md lists the same decisions in its table about the holder.
 */

import type { AgentAddress, Link, LinkId } from "../../../core/node/state.ts";
import { each, type Rule } from "../nft/hook-chains.ts";
import { formatMark, packetMark } from "../nft/mark.ts";
import { chainFor, counterName, type FollowSet, halfSeconds, logGroups, ownSynSeconds, setName } from "../nft/names.ts";
import { classOf } from "./hidden-marks.ts";
import { newFlowRules } from "./new-flow-rules.ts";
import { holderBehind, isDrainingRelay } from "./new-flows.ts";
import { asPeer } from "./on-host-rules.ts";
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

/** Unknown packets above this rate are dropped. Real connections retransmit theirs, and those of scans don't matter. */
const unknownLimit = "limit rate over 20000/second burst 5000 packets";
const lookupLimit = "limit rate 2000/second burst 2000 packets";

const revived = ({ id }: Link): string => scope.set(setName.ofLink("revived", id));

export function keepForDeadOwner({ words, state, keep }: RuleScope, link: Link): string[] {
  return link.ownerDead ? [`${words.saddr} != ${state.probeSource} meta nfproto != ${revived(link)} ${keep}`] : [];
}

/**
 * Sends a packet into the channel, translated statelessly and without connection tracking. The rules that lead here
 * count the packet if it has to be counted. A packet that is tracked already only gets its mark here: translated-rules.ts
 * sends it after the host's NAT.
 */
export function toOwner(scope: RuleScope, link: Link): string[] {
  const { daddr } = scope.words;
  return [
    ...keepForDeadOwner(scope, link),
    "notrack",
    scope.setMark(packetMark(scope.host.marks, "followed", link.id)),
    `${isTracked} accept`,
    `counter name ${counterName("entered", link.id)}`,
    `${daddr} set ${link.peerPrivate} accept`,
  ];
}

/**
 * Handles return traffic. The packet is marked first, so that a full set costs a flow its entry but never a packet.
 * Flows that the tracker knows come next: they are nearly all of the traffic, and take only one look-up.
 *
 * Only packets that prove an open flow are counted. Resets and ICMP errors don't prove one, because the owner also
 * sends them in response to strangers. Packets after the end of a flow don't either. Nor do the connections that
 * the owner opens during its drain (own-opens.ts).
 */
export function fromOwner(scope: RuleScope, link: Link): string[] {
  const { daddr, icmp, outbound } = scope.words;
  const set = (kind: FollowSet) => scope.set(setName.ofLink(kind, link.id));
  const pass = ["notrack", scope.setMark(packetMark(scope.host.marks, "returned", link.id)), ...asPeer(scope, link)];
  const count = `counter name ${counterName("returned", link.id)}`;
  const toProber = `${daddr} ${scope.state.probeSource}`;
  const answered = `${toProber} ${icmp} type echo-reply ${icmp} id ${link.id} counter name ${counterName("answered", link.id)} drop`;
  if (!scope.follows(link)) return [answered, `${daddr} != ${scope.state.probeSource} accept`, ...pass];
  const known = [
    ...pass,
    ...(link.ownerDead ? [`add ${revived(link)} { meta nfproto }`] : []),
    `${outbound} ${set("follow")} ${count} accept`,
    answered,
    `${toProber} accept`,
    ...learnQuestion(scope, link.id),
    ...datagramsFromOwner(scope, link),
    "meta l4proto != tcp accept",
    `${pureSyn} jump ${scope.chain("clash_link", link.id)}`,
  ];
  const holder = scope
    .addressesAt(link.localPrivate)
    .map(holderBehind)
    .find((follow) => follow?.link === link.id);
  if (holder !== undefined) return [...known, ...fromHolder(scope, holder)];
  return [
    ...known,
    `${outbound} ${set("own_syn")} counter name ${counterName("refused", link.id)} drop`,
    `tcp flags & rst == rst ${outbound} ${set("opened")} update ${set("opened")} { ${outbound} timeout ${openSeconds.brief}s }`,
    "tcp flags & rst == rst accept",
    `${synAck} update ${set("half")} { ${outbound} timeout ${halfSeconds}s }`,
    `${synAck} ${count} accept`,
    ...learnOpened(scope, link.id),
    `${outbound} ${set("closing")} accept`,
    count,
    `update ${set("learnt")} { ${outbound} }`,
  ];
}

export function decisionChains(scope: RuleScope, address: AgentAddress): Chain[] {
  const opening = newFlowRules(scope, address, "tcp");
  // A relay decides after connection tracking, which knows its own connections.
  const asksList = opening.length > 0 && holderBehind(address) === undefined;
  return [
    ...(opening.length === 0 ? [] : [{ name: scope.chain("new", address.private), rules: opening }]),
    { name: scope.chain("decide", address.private), rules: decide(scope, address) },
    { name: scope.chain("syn", address.private), rules: decideSyn(scope, address, asksList) },
    { name: scope.chain("unknown", address.private), rules: decideUnknown(scope, address) },
  ];
}

/**
 * Rules 2 to 5: decisions that need only the packet and the sets. A handshake that the holder has accepted stays with
 * the holder, even if the tracker later reports a half-open connection of the owner with the same tuple.
 */
function decide(scope: RuleScope, address: AgentAddress): string[] {
  const { inbound } = scope.words;
  const to = (kind: FollowSet) =>
    address.follows.map(({ link }) => {
      const count = kind === "closing" || kind === "opened" ? "" : `counter name ${counterName("followed", link)} `;
      return `${inbound} ${scope.set(setName.ofLink(kind, link))} ${count}goto ${scope.chain("follow_link", link)}`;
    });
  return [
    `${pureSyn} goto ${scope.chain("syn", address.private)}`,
    ...to("follow"),
    ...freeResetPorts(scope, address),
    ...freeEndedPorts(scope, address),
    ...taken(scope, address),
    `${inbound} ${scope.set(setName.ofAddress("own_open", address.private))} ${scope.keep}`,
    ...to("opened"),
    ...to("learnt"),
    ...to("half"),
    ...to("closing"),
  ];
}

function decideSyn(scope: RuleScope, address: AgentAddress, asksList: boolean): string[] {
  const { inbound } = scope.words;
  const set = (kind: FollowSet, link: LinkId) => scope.set(setName.ofLink(kind, link));
  const toOwnerOf = (link: LinkId) => `${mayReopen(scope, address, link)}goto ${scope.chain("opening_link", link)}`;
  return [
    ...taken(scope, address),
    ...address.follows.flatMap(({ link }) => [
      `${inbound} ${set("half", link)} counter name ${counterName("followed", link)} ${toOwnerOf(link)}`,
      `${inbound} ${set("follow", link)} ${toOwnerOf(link)}`,
      // The owner's ACK from TIME_WAIT is learnt too, and no event ends that flow. An open connection answers, and is learnt again.
      `${inbound} ${set("learnt", link)} delete ${set("learnt", link)} { ${inbound} } ${toOwnerOf(link)}`,
      `${inbound} ${set("opened", link)} goto ${scope.chain("opening_link", link)}`,
    ]),
    ...address.follows.map(
      ({ link }) => `${inbound} ${set("closing", link)} delete ${set("closing", link)} { ${inbound} }`,
    ),
    ...(asksList ? [`jump ${scope.chain("new", address.private)}`] : []),
    ...address.follows.flatMap(({ link }) => {
      const forget = `delete ${set("own_syn", link)} { ${inbound} }`;
      if (address.egress.kind === "relay") return [`${inbound} ${set("own_syn", link)} ${forget}`];
      // The agent writes `adding`, reads `own_syn`, and moves the flow from `adding` to `follow` (flow-writer.ts). These
      // rules write `own_syn`, and then read the other two in that order. So at least one side sees the other's entry.
      return [
        `update ${set("own_syn", link)} { ${inbound} timeout ${ownSynSeconds}s }`,
        `${inbound} ${set("adding", link)} ${forget} ${toOwnerOf(link)}`,
        `${inbound} ${set("follow", link)} ${forget} ${toOwnerOf(link)}`,
      ];
    }),
  ];
}

/** Accepts packets of handshakes that the holder has accepted itself. A relay accepts those that its holder has refused. */
function taken(scope: RuleScope, address: AgentAddress): string[] {
  const { inbound } = scope.words;
  if (isDrainingRelay(address)) return [`${inbound} ${scope.set(setName.ofAddress("taken", address.private))} ${scope.keep}`];
  if (address.egress.kind === "relay") return [];
  return address.follows.map(({ link }) => `${inbound} ${scope.set(setName.ofLink("own_syn", link))} ${scope.keep}`);
}

/**
 * Remembers the holder's connections. No rule finds the socket of a container, or tells a connection from a listener at exactly
 * this address. So after a flush of connection tracking, their packets would go to the owner, which would reset them.
 */
function noteTracked({ words }: RuleScope, { follows }: AgentAddress): string[] {
  const note = (seconds: number): string =>
    follows.map(({ link }) => keepOpen(scope.set(setName.ofLink("own_tracked", link)), words.inbound, seconds)).join(" ");
  return [`${isLasting} ${note(openSeconds.lasting)} accept`, `ct status assured ${note(openSeconds.brief)} accept`];
}

/** Rules 6 and 7, which run after connection tracking. */
function decideUnknown(scope: RuleScope, address: AgentAddress): string[] {
  const { inbound } = scope.words;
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
      (["own", "own_tracked"] as const).map((kind) => `${inbound} ${scope.set(setName.ofLink(kind, link))} ${scope.keep}`),
    ),
    `tcp dport != ${scope.set(setName.ofAddress("bound", address.private))} socket wildcard 0 ${scope.keep}`,
  ];
  const ask = `${lookupLimit} log group ${logGroups.unknown} snaplen 128`;
  const [only, ...others] = address.follows;
  if (only === undefined) return known;
  const count = `counter name ${counterName("unknown", only.link)}`;
  if (others.length > 0) return [...known, ask, `${count} drop`];
  const policy = only.settled ? only.unknown : "follow";
  switch (policy) {
    case "follow":
      return [...known, `${unknownLimit} drop`, ask, `${count} goto ${scope.chain("follow_link", only.link)}`];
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
 * routing, the kernel would drop packets with the host's own source address as martians.
 */
export function returnSources(scope: RuleScope): Rule[] {
  const { saddr } = scope.words;
  return each("sources", scope.heldLinks, (link) => {
    const returned = scope.hasMark(packetMark(scope.host.marks, "returned", link.id));
    const followed = scope.hasMark(packetMark(scope.host.marks, "followed", link.id));
    const left = `counter name ${counterName("left", link.id)}`;
    const isRelayed = scope.addressesAt(link.localPrivate).some((address) => holderBehind(address)?.link === link.id);
    return [
      `${returned} ${saddr} ${link.peerPrivate} ${saddr} set ${link.localPrivate}`,
      `${followed} meta priority != ${classOf(scope, packetMark(scope.host.marks, "opening", link.id))} ${left}`,
      ...(isRelayed ? [`${returned} ${synAck} ${left}`] : []),
    ];
  });
}
