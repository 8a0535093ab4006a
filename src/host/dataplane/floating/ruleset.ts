/**
 * The rules for floating addresses. They work whichever host holds an address, so a move needs no reaction.
 *
 * A packet stays at the host that knows its connection. A new connection goes to the holder. Sockets say which TCP
 * connections a host knows, and a set says which UDP flows. So the rules need no connection tracking.
 */

import { type AddressFamily, familyOf } from "../../../core/flow/address.ts";
import { type AttemptScope, attemptChains, attemptSetDefinitions } from "../nft/attempt-rules.ts";
import { isIcmpError } from "../nft/icmp-errors.ts";
import { keptMark, locatingMark, setMark } from "../nft/mark.ts";
import { opensConnection, when, withinConnection } from "../nft/matches.ts";
import { oneOf } from "../nft/one-of.ts";
import { dnsPort } from "../nft/peer-protocol.ts";
import { familyWords } from "../nft/rule-family.ts";
import type { Chain, TableContent } from "../nft/table-update.ts";
import { claimRules } from "./claim-rules.ts";
import { countingRules } from "./counting-rules.ts";
import { deliveryRules } from "./delivery-rules.ts";
import { passingRules, portRules, routerRules } from "./exemption-rules.ts";
import { refusals, refusalsChain } from "./guard.ts";
import { ipvsRules } from "./ipvs-rules.ts";
import { type FloatingLayout, handedCounter, ofFamily, partOf, peersOf, sharedWith } from "./layout.ts";
import { isDead, livenessRules } from "./liveness-rules.ts";
import { newFlowRules } from "./new-flow-rules.ts";
import { nextHopRules } from "./next-hop-rules.ts";
import { idleOutgoingRules, outgoingRules } from "./outgoing-rules.ts";
import { pathTestRules } from "./path-test-rules.ts";
import { answerUnknown, peerChains } from "./peer-rules.ts";
import { proxyRules } from "./proxy-rules.ts";
import { relayRules, translatedReplyRules } from "./relay-rules.ts";
import { hops } from "./reports.ts";
import { restingChains } from "./resting-rules.ts";
import {
  carries,
  chainOf,
  copyTo,
  type FeatureRules,
  findSocket,
  flowKey,
  fromPeer,
  invertDestination,
  isKnownFlow,
  mark,
  type Places,
  type RuledPeer,
  restoreMark,
  type Scope,
  unmark,
} from "./scope.ts";
import { screeningRules } from "./screening-rules.ts";
import { agentSets, setsOfHost, setsOfIpvs, setsOfPeer, udpSet } from "./sets.ts";
import { sourceRules } from "./source-rules.ts";
import { dropForeignError, statefulRules } from "./stateful-rules.ts";
import { disguise, tunnelRules, viaRules } from "./tunnel-rules.ts";

/** At each place in the chains, the features' rules stand in this order. */
const features: readonly ((scope: Scope) => FeatureRules)[] = [
  sourceRules,
  screeningRules,
  pathTestRules,
  outgoingRules,
  idleOutgoingRules,
  portRules,
  passingRules,
  routerRules,
  viaRules,
  claimRules,
  ipvsRules,
  newFlowRules,
  deliveryRules,
  relayRules,
  translatedReplyRules,
  proxyRules,
  tunnelRules,
  livenessRules,
  nextHopRules,
  statefulRules,
  countingRules,
];

const errorLimit = "limit rate 1000/second burst 1000 packets";
/** After the rules of other programs, which may replace the mark. */
const beforeRouting = "type filter hook prerouting priority 500";

/**
 * `tcp flags set` also writes the header's length, which newer kernels refuse. This form leaves the checksum, which the device
 * computes later for packets of this host and its containers.
 */
const setOnlyAck = "@th,104,8 set 0x10";

/** The content of the family's table. The layout must have an address of the family. */
export function floatingRules(layout: FloatingLayout, family: AddressFamily): TableContent {
  const whole = scopeOf(layout, family);
  const { words, addresses } = whole;
  const chainsOf = (part: FloatingLayout, render: (scope: Scope) => Chain[]): Chain[] =>
    ofFamily(part.addresses, family).length === 0 ? [] : render(scopeOf(part, family));
  const sets = [whole.sets, ...peersOf(addresses).map((peer) => setsOfPeer(words, peer))].flatMap(Object.values);
  if (layout.ipvs !== undefined) sets.push(...Object.values(setsOfIpvs(words)));
  const attempts = attemptScopeOf(scopeOf(partOf(layout, "followed"), family));
  return {
    chains: [
      ...chainsOf(partOf(layout, "followed"), followingChains),
      ...chainsOf(partOf(layout, "resting"), restingChains),
      ...disguise(whole),
      ...attemptChains(attempts),
    ],
    sets: new Map([
      ...agentSets(words),
      ...attemptSetDefinitions(attempts),
      ...sets.map(({ name, definition }) => [name, definition] as const),
    ]),
    counters: peersOf(addresses).map(handedCounter),
  };
}

function scopeOf(layout: FloatingLayout, family: AddressFamily): Scope {
  const words = familyWords[family];
  const addresses = ofFamily(layout.addresses, family);
  const peers = layout.peers
    .filter((peer) => familyOf(peer.address) === family)
    .map((peer) => ({ ...peer, addresses: sharedWith(peer.address, addresses), sets: setsOfPeer(words, peer.address) }))
    .map((peer) => ({ ...peer, shared: oneOf(peer.addresses) }));
  const floating = oneOf(addresses.map(({ address }) => address));
  return { words, layout, addresses, peers, floating, sets: setsOfHost(words) };
}

function attemptScopeOf({ words, layout, addresses, peers }: Scope): AttemptScope {
  return {
    words,
    addresses: layout.watchedPorts?.length ? addresses.map(({ address }) => address) : [],
    ports: layout.watchedPorts ?? [],
    indirect: peers.map(fromPeer),
    relayed: peers.flatMap(({ tunnel, device }) => (tunnel === undefined ? [] : `iifname "${device}"`)),
    handed: { copied: `${words.ttl} ${hops.probeReturned}-${hops.returned}`, offered: `${words.ttl} ${hops.offered}` },
  };
}

function followingChains(scope: Scope): Chain[] {
  const all = features.map((feature) => feature(scope));
  const places: Places = {
    at: (place) => all.flatMap((rules) => rules[place] ?? []),
    of: (peer, place) => all.flatMap((rules) => rules[place]?.(peer) ?? []),
  };
  return [
    ...[incoming, afterNat, connections, outgoing, peerChains].flatMap((chainsOf) => chainsOf(scope, places)),
    ...all.flatMap(({ chains }) => chains ?? []),
  ];
}

/**
 * Decides about everything but the packets within a TCP connection. That must happen before the host's NAT, and the mark must
 * be set after it. A host without tracking has no NAT, so one chain does both.
 */
function incoming(scope: Scope, places: Places): Chain[] {
  const { words, layout, peers, floating, sets } = scope;
  const { family, daddr, ttl } = words;
  const foreign = places.at("foreign");
  const outside = [
    `${carries(words, "tcp")} ${withinConnection} accept`,
    `${isKnownFlow(words)} accept`,
    "goto unclaimed",
  ];
  const rules = [
    `${daddr} != ${floating} ${foreign.length > 0 ? "goto foreign" : "accept"}`,
    ...when(family === 6, isNeighbourDiscovery),
    `${layout.isTracking ? "" : `${mark(scope)} `}${ttl} >= ${hops.probeReturned} jump from_peers`,
    ...when(layout.isFollowing, `${sets.away.has} jump locate`),
    ...places.at("arriving"),
    ...outside,
    // Never reached. The kernel reassembles fragments while such a rule exists, and only the first fragment has the ports.
    "meta l4proto udp tproxy to :1",
  ];
  const unclaimed = [
    "jump locate",
    ...places.at("unclaimed"),
    `udp dport != ${dnsPort} goto screen`,
    `${isIcmpError(family)} goto errors`,
    `${sets.away.lacks} accept`,
    "goto screen",
  ];
  // Every host that may have the connection gets the error. Kernels ignore errors about connections that they don't have.
  const mayOwn = (peer: RuledPeer): string => `${daddr} ${peer.shared} ${peer.sets.idle.lacks}`;
  const errors = [
    ...peers.map((peer) => `${mayOwn(peer)} jump ${chainOf("error_to", peer)}`),
    ...when(layout.isTracking, ...peers).map((peer) => `${mayOwn(peer)} ${peer.sets.known.has} ${dropForeignError}`),
  ];
  // A peer that returns none of the agent's reports may lack baton's rules, so its firewall would get the copy.
  const errorTo = (peer: RuledPeer): string[] => [
    `${peer.sets.asking.has} ${peer.sets.answering.lacks} return`,
    `${errorLimit} ${copyTo(scope, peer, hops.askedByHolder)}`,
  ];
  return [
    layout.isTracking
      ? { name: "prerouting", hook: "type filter hook prerouting priority mangle", rules }
      : { name: "routing", hook: beforeRouting, rules: [...places.at("anyRouting"), ...rules] },
    { name: "foreign", rules: foreign },
    { name: "locate", rules: locate(scope) },
    { name: "outside", rules: outside },
    { name: "unclaimed", rules: unclaimed },
    { name: "errors", rules: [...errors, `${restoreMark(scope)}accept`] },
    ...peers.map((peer) => ({ name: chainOf("error_to", peer), rules: errorTo(peer) })),
  ];
}

const isNeighbourDiscovery = "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept";

/**
 * Brings the set `away` up to date, which later hooks read. A source route makes an IPv4 address look local to `fib … type`.
 * So the test follows the routing rules: if no device has the address, the mark leads to a route through `lo`.
 */
function locate({ words, layout: { marks, isTracking }, sets: { away } }: Scope): string[] {
  if (words.family === 6) return [`fib daddr type != local ${away.note} return`, away.forget];
  const both = { ...marks, mask: keptMark(marks) | locatingMark(marks) };
  const restore = setMark(both, isTracking ? 0 : keptMark(marks));
  return [
    `iif != lo ${setMark(both, locatingMark(marks))} fib daddr . mark oif lo ${restore} ${away.note} return`,
    `${restore} ${away.forget}`,
  ];
}

/** The chains of a host with connection tracking. */
function afterNat(scope: Scope, places: Places): Chain[] {
  const { words, layout, peers, floating, sets } = scope;
  if (!layout.isTracking) return [];
  const { family, daddr, ttl } = words;
  const routing = [
    ...places.at("anyRouting"),
    `${daddr} != ${floating} accept`,
    ...when(family === 6, isNeighbourDiscovery),
    ...places.at("routing"),
    `meta mark 0 ${mark(scope)} accept`,
    // The reverse-path filter may use another program's mark, so a holder does not change that.
    "jump locate",
    `${sets.away.has} ${mark(scope)}`,
  ];
  // Tracking takes a packet of a peer's connection for a new connection, and the host's NAT would send it to a container.
  const keep = `dnat to ${daddr}`;
  const untranslated = [
    `${daddr} != ${floating} accept`,
    ...places.at("untranslated"),
    `${carries(words, "!= tcp")} accept`,
    `${opensConnection} accept`,
    ...peers.flatMap((peer) => [
      `${ttl} ${hops.returned} ${fromPeer(peer)} accept`,
      `${ttl} >= ${hops.offered} ${fromPeer(peer)} ${keep}`,
    ]),
    `${sets.away.has} ${keep}`,
    ...peers.map((peer) => `${daddr} ${peer.shared} ${peer.sets.idle.lacks} jump ${chainOf("untranslated", peer)}`),
  ];
  return [
    { name: "routing", hook: beforeRouting, rules: routing },
    { name: "untranslated", hook: "type nat hook prerouting priority dstnat - 20", rules: untranslated },
    ...peers.map((peer) => ({
      name: chainOf("untranslated", peer),
      rules: [`${isDead(daddr, peer)} ${peer.sets.survived.lacks} ${peer.sets.asking.has} return`, keep],
    })),
  ];
}

/**
 * Decides about the packets within a TCP connection. By now the kernel has looked for the connection's socket (early
 * demultiplexing), and the host's NAT has taken the packets of its containers elsewhere.
 */
function connections(scope: Scope, places: Places): Chain[] {
  const { words, floating } = scope;
  const { daddr } = words;
  const unconnected = places.at("input");
  const input = [
    `${daddr} != ${floating} accept`,
    `${unmark(scope)} ${carries(words, "!= tcp")} ${unconnected.length > 0 ? "goto unconnected" : "accept"}`,
    // This rule accepts a packet whose socket the kernel has found, as it has for nearly all packets.
    "meta skuid >= 0 accept",
    ...unconnected,
    `${opensConnection} accept`,
    ...findSocket(scope),
  ];
  return [
    { name: "input", hook: "type filter hook input priority mangle", rules: input },
    { name: "unconnected", rules: unconnected },
    { name: "unknown", rules: [invertDestination(scope), ...answerUnknown(scope), "goto search"] },
  ];
}

/** Runs after the host's NAT, which gives the replies of containers the floating address. */
function outgoing({ words, layout, floating, sets }: Scope, places: Places): Chain[] {
  const { ip, saddr, daddr, icmp } = words;
  const flow = `${saddr} . ${daddr} . udp dport . udp sport`;
  const refused = ["daddr", "saddr"].map((end) => `ct original ${ip} ${end}`).join(" . ");
  const isAway = sets.away.by(saddr).has;
  const isInterrupted = `${isAway} ${sets.taken.by(flowKey(words, "outbound")).lacks}`;
  const sent = [
    // A container's UDP flow ends with its socket, too.
    ...when(
      layout.isTracking,
      `${icmp} type destination-unreachable ${icmp} code port-unreachable ct protocol udp delete @${udpSet} { ${refused} . ct original proto-src . ct original proto-dst }`,
    ),
    ...when(layout.isFollowing, ...refusals(words).map((refusal) => `${refusal} goto ${refusalsChain}`)),
    ...places.at("sent"),
    `${daddr} ${floating} accept`,
    `${carries(words, "udp")} udp sport != ${dnsPort} update @${udpSet} { ${flow} timeout ${layout.udpIdleMs}ms } accept`,
    // The move has interrupted a handshake. A client that still waits for the answer repeats its SYN to the new holder, and
    // ignores a plain acknowledgement. A client that has the answer takes that for a keep-alive, and acknowledges again.
    `${carries(words, "tcp")} tcp flags & (syn | ack) == (syn | ack) ${isInterrupted} ${setOnlyAck}`,
  ];
  const postrouting = [
    ...places.at("leaving"),
    `${carries(words, "tcp")} tcp flags & (syn | rst) == 0 accept`,
    `${saddr} ${floating} goto sent`,
    `${daddr} ${floating} goto reports`,
  ];
  return [
    { name: "postrouting", hook: "type filter hook postrouting priority srcnat + 20", rules: postrouting },
    { name: "sent", rules: sent },
    { name: refusalsChain, rules: [] },
    { name: "reports", rules: places.at("handed") },
  ];
}
