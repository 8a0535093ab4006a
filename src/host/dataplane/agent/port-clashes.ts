/**
 * Two instances share a public address, and both may open a connection from the same port to the same peer. The later
 * one then gets another source port. No other port changes (invariant D28).
 *
 * Only the holder sees the connections of both. It changes its own port at once. It refuses the first packet of an
 * owner, whose repetition has another port.
 */

import type { Protocol } from "../../../core/flow/flow.ts";
import type { AgentAddress, Link, LinkId } from "../../../core/node/state.ts";
import type { Rule } from "../nft/hook-chains.ts";
import { sharedPeers } from "../nft/icmp-errors.ts";
import { arrivedMark, hasMark, idMaskOf, packetMark } from "../nft/mark.ts";
import { clashingSet, counterName, type FollowSet, hostWideDefinitionOf, logGroups, setName } from "../nft/names.ts";
import { followedPorts } from "./followed-ports.ts";
import { mayTranslate } from "./passing-host.ts";
import { borrowSource, recallLink, rememberChain, restoreSource } from "./recalled-links.ts";
import { type Chain, isLasting, keepOpen, openSeconds, pureSyn, type RuleScope } from "./rule-scope.ts";

/** Outside the kernel's default range for outgoing connections, and apart, so that a second clash is unlikely. */
const otherPorts = { holder: "1024-9999", owner: "10000-32767" } as const;
/** Only a packet that the holder has made itself arrives with this time to live. */
const refusalTtl = 255;
const refusalLimit = "limit rate 500/second burst 500 packets";

const protocols = {
  tcp: {
    first: pureSyn,
    key: "flowOut",
    ofOwners: ["follow", "learnt", "half", "opened"],
    ofHolder: ["own", "own_syn"],
    refusal: "reject with tcp reset",
  },
  udp: {
    first: "meta l4proto udp",
    key: "datagramOut",
    ofOwners: ["udp", "udp_learnt"],
    ofHolder: ["udp_own"],
    refusal: "reject with icmpx admin-prohibited",
  },
} as const satisfies Record<Protocol, object>;
const bothProtocols = ["tcp", "udp"] as const;

/** Matches an outgoing packet with the ends of a flow in one of these sets of a link. */
function clashesWith(scope: RuleScope, protocol: Protocol, link: LinkId, kinds: readonly FollowSet[]): string[] {
  const { first, key } = protocols[protocol];
  const ports = protocol === "udp" ? followedPorts(scope, link, "sport") : "";
  if (ports === undefined) return [];
  return kinds.map((kind) => `${first} ${ports}${scope.words[key]} ${scope.set(setName.ofLink(kind, link))}`);
}

function clashesWithOwners(scope: RuleScope, protocol: Protocol, follows: AgentAddress["follows"]): string[] {
  return follows.flatMap(({ link }) => clashesWith(scope, protocol, link, protocols[protocol].ofOwners));
}

/** The ends of a connection before this host's NAT. They are the same for a repeated packet, and for an error about it. */
function innerEnds({ words: { saddr, daddr } }: RuleScope): string {
  return `ct original ${saddr} . ct original proto-src . ct original ${daddr} . ct original proto-dst`;
}

/** `own`: the field with the own address. */
function noteClash(scope: RuleScope, address: AgentAddress, own: string): string {
  const ends = innerEnds(scope);
  const ofAddress = scope.set(setName.ofAddress("clashing", address.private));
  return `update ${ofAddress} { ${own} . ${ends} } update @${scope.words.named(clashingSet.name)} { ${ends} . ct protocol }`;
}

/** The link through which this host sends what it opens; undefined if it needs none. */
function openingLink({ egress }: AgentAddress): LinkId | undefined {
  return egress.kind === "channel" || egress.kind === "direct" || egress.kind === "relayed" ? egress.link : undefined;
}

/** Whether this host and another one send from the public address. */
export function isShared(address: AgentAddress): boolean {
  return address.follows.length > 0 || openingLink(address) !== undefined;
}

/** The set with the clashing connections of all addresses, if the host needs it. */
export function clashingSets({ state, words }: RuleScope): (readonly [name: string, definition: string])[] {
  return state.addresses.some(isShared)
    ? [[words.named(clashingSet.name), hostWideDefinitionOf(clashingSet, words)]]
    : [];
}

/** The holder's chains. The packets have the own address as their source. */
export function clashChains(scope: RuleScope, address: AgentAddress): Chain[] {
  const [first] = address.follows;
  if (first === undefined) return [];
  const remember = mayTranslate(scope) ? [rememberChain(scope, first.link)] : [];
  const note = noteClash(scope, address, scope.words.saddr);
  const rules = [
    ...remember.map(({ name }) => `jump ${name}`),
    ...bothProtocols.map((protocol) => `meta l4proto ${protocol} ${note} drop`),
  ];
  return [...refusingChains(scope, address), ...remember, { name: scope.chain("own_clash", address.private), rules }];
}

/** For each owner, a chain that refuses a first packet if another instance has a flow with its ends. */
function refusingChains(scope: RuleScope, address: AgentAddress): Chain[] {
  const { saddr } = scope.words;
  const ownOpen = `${pureSyn} ${scope.words.flowOut} ${scope.set(setName.ofAddress("own_open", address.private))}`;
  return address.follows
    .flatMap(({ link }) => scope.linkOf(link) ?? [])
    .map((followed) => {
      const link = followed.id;
      const refuse = `${scope.count(counterName("refused", link), saddr)} ${saddr} set ${scope.peerOf(followed)}`;
      const others = address.follows.filter((follow) => follow.link !== link);
      const rules = bothProtocols.flatMap((protocol) =>
        [
          ...(protocol === "tcp" ? [ownOpen] : []),
          ...clashesWith(scope, protocol, link, protocols[protocol].ofHolder),
          ...clashesWithOwners(scope, protocol, others),
        ].map((clash) => `${clash} ${refuse} ${protocols[protocol].refusal}`),
      );
      return { name: scope.chain("clash_link", link), rules };
    });
}

/** Holder, output: sends the resets of {@link clashChains} through the channel. They have the peer's address. */
export function refusalsToOwners(scope: RuleScope): Rule[] {
  const { daddr, ttl } = scope.words;
  const isReset = "tcp flags & rst == rst";
  const send = ({ id }: Link, own: string): string =>
    `ct state invalid,untracked fib saddr type != local ${ttl} set ${refusalTtl} ${daddr} set ${own} goto ${scope.chain("follow_link", id)}`;
  const shared = sharedPeers(scope.state.links);
  // If several links have one peer's address, the reset has the mark of the refused packet (`fwmark_reflect`).
  const marked = scope.followedLinks.filter(({ peerPrivate }) => shared.has(peerPrivate));
  const alone = scope.followedLinks.filter(({ peerPrivate }) => !shared.has(peerPrivate));
  const ownOfPeer = ({ id }: Link): string => `${daddr} map ${scope.table("own_of_peer", id)}`;
  const peerKey = { ...scope.ownKey(daddr), keyOf: ({ peerPrivate }: Link) => peerPrivate };
  return [
    ...scope.byLink(
      "marked_refusals",
      scope.markKey("returned"),
      marked,
      (link) => `${daddr} ${link.peerPrivate} ${send(link, scope.ownOfMark(link.id))}`,
      isReset,
    ),
    ...scope.byLink("refusals", peerKey, alone, (link) => send(link, ownOfPeer(link)), isReset),
  ];
}

/**
 * Holder, after its NAT: notes the connections that it opens. The first packet is dropped if it still clashes, which
 * only now shows for a container.
 */
export function noteOwnOpens(scope: RuleScope, address: AgentAddress): string[] {
  if (address.follows.length === 0) return [];
  const note = (seconds: number) =>
    keepOpen(scope.set(setName.ofAddress("own_open", address.private)), scope.words.flowOut, seconds);
  return [
    ...bothProtocols
      .flatMap((protocol) => clashesWithOwners(scope, protocol, address.follows))
      .map((clash) => `ct state new ${clash} jump ${scope.chain("own_clash", address.private)}`),
    `meta l4proto tcp ${isLasting} ${note(openSeconds.lasting)} accept`,
    `meta l4proto tcp ct direction original ${note(openSeconds.brief)} accept`,
  ];
}

/** Holder: frees the port of a connection that its peer has reset. Neither instance sends another packet in it. */
export function freeResetPorts(scope: RuleScope, address: AgentAddress): string[] {
  const { flowIn } = scope.words;
  const opened = address.follows.map(({ link }) => setName.ofLink("opened", link));
  return [setName.ofAddress("own_open", address.private), ...opened]
    .map((name) => scope.set(name))
    .map((set) => `tcp flags & rst == rst ${flowIn} ${set} update ${set} { ${flowIn} timeout ${openSeconds.brief}s }`);
}

/** Holder and owner, before their NAT: changes the source port. */
export function changePorts(scope: RuleScope): Rule[] {
  const change = (address: AgentAddress): string[] => [
    ...changeNotedPorts(scope, address),
    ...bothProtocols
      .flatMap((protocol) => clashesWithOwners(scope, protocol, address.follows))
      .map((clash) => `${clash} ${changePort(scope, address)}`),
  ];
  const shared = scope.state.addresses.filter(isShared);
  return [...scope.byAddress("clashes", scope.words.saddr, shared, change), ...changeContainerPorts(scope)];
}

/** For a packet that has the own address as its source. */
export function changeNotedPorts(scope: RuleScope, address: AgentAddress): string[] {
  const ofAddress = `${scope.words.saddr} . ${innerEnds(scope)} ${scope.set(setName.ofAddress("clashing", address.private))}`;
  return bothProtocols.map((protocol) => `${isNoted(scope, protocol)} ${ofAddress} ${changePort(scope, address)}`);
}

function isNoted(scope: RuleScope, protocol: Protocol): string {
  return `meta l4proto ${protocol} ${innerEnds(scope)} . ct protocol @${scope.words.named(clashingSet.name)}`;
}

function changePort({ words }: RuleScope, { follows }: AgentAddress): string {
  return `${words.keepSource(follows.length > 0 ? otherPorts.holder : otherPorts.owner)} fully-random`;
}

/** Whether a container's connection can clash at this holder. own-opens.ts changes the ports of an owner's containers. */
function containersMayClash(scope: RuleScope): boolean {
  return mayTranslate(scope) && scope.followedLinks.length > 0;
}

/** The packets have no mark. The role `followed` tells the recalled id from the mark of an owner's packet. */
function changeContainerPorts(scope: RuleScope): Rule[] {
  if (!containersMayClash(scope)) return [];
  const { marks } = scope.host;
  const role = packetMark(marks, "followed", 0);
  const isRecalled = hasMark({ ...marks, mask: marks.mask & ~idMaskOf(marks) }, role);
  const change = ({ id, localPrivate }: Link): string[] => [
    `${borrowSource(scope, id)} ${scope.setMark(0)}`,
    ...scope.addressesAt(localPrivate).flatMap((address) => changeNotedPorts(scope, address)),
    restoreSource(scope),
  ];
  return bothProtocols.flatMap((protocol) => [
    `${scope.hasMark(0)} ${isNoted(scope, protocol)} ${scope.setMark(role)} ${recallLink(scope)}`,
    ...scope.byLink(
      `noted_${protocol}`,
      scope.markKey("followed"),
      scope.followedLinks,
      change,
      `${isRecalled} ${isNoted(scope, protocol)}`,
    ),
    `${isRecalled} ${isNoted(scope, protocol)} ${scope.setMark(0)}`,
  ]);
}

function datagramRefusal({ words: { saddr, icmp }, fabric }: RuleScope): string {
  return `${icmp} type destination-unreachable ${icmp} code admin-prohibited ${saddr} ${fabric}`;
}

/** Owner, before connection tracking, which otherwise may not look at packets within the fabric. */
export function trackRefusals(scope: RuleScope, address: AgentAddress): string[] {
  return address.egress.kind === "normal" ? [] : [`${datagramRefusal(scope)} accept`];
}

/**
 * Owner, after connection tracking: takes the holder's refusal, which no socket sees. The repetition gets another port only
 * with a new tracking entry. The reset has removed the old one; for UDP the agent removes it.
 */
export function takeRefusals(scope: RuleScope, address: AgentAddress): string[] {
  const { daddr, ttl } = scope.words;
  if (openingLink(address) === undefined) return [];
  const arrived = scope.hasMark(arrivedMark(scope.host.marks));
  const reset = `tcp flags & rst == rst ${ttl} ${refusalTtl} ${arrived}`;
  const report = `${refusalLimit} log group ${logGroups.refused} snaplen 128`;
  return [
    `${reset} ${noteClash(scope, address, daddr)} drop`,
    `${datagramRefusal(scope)} ct state related ${noteClash(scope, address, daddr)} ${report} drop`,
  ];
}
