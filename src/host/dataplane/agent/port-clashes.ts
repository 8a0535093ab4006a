/**
 * Two instances share a public address, and both may open a connection from the same port to the same peer. The later
 * one then gets another source port. No other port changes (invariant D28).
 *
 * Only the holder sees the connections of both. It changes its own port at once. It refuses the first packet of an
 * owner, whose repetition has another port.
 */

import type { Protocol } from "../../../core/flow/flow.ts";
import type { AgentAddress, LinkId } from "../../../core/node/state.ts";
import { each, onlyFor, type Rule } from "../nft/hook-chains.ts";
import { arrivedMark } from "../nft/mark.ts";
import { chainFor, clashingSet, counterName, type FollowSet, logGroups, setName } from "../nft/names.ts";
import { followedPorts } from "./followed-ports.ts";
import { type Chain, isLasting, keepOpen, openSeconds, pureSyn, type RuleScope } from "./rule-scope.ts";

/** Outside the kernel's default range for outgoing connections, and apart, so that a second clash is unlikely. */
const otherPorts = { holder: "1024-9999", owner: "10000-32767" } as const;
/** Only a packet that the holder has made itself arrives with this time to live. */
const refusalTtl = 255;
const refusalLimit = "limit rate 500/second burst 500 packets";

const protocols = {
  tcp: {
    first: pureSyn,
    key: "outbound",
    ofOwners: ["follow", "learnt", "half", "opened"],
    ofHolder: ["own", "own_syn"],
    refusal: "reject with tcp reset",
  },
  udp: {
    first: "meta l4proto udp",
    key: "outboundDatagram",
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
  return `ct original ${saddr} . ct original proto-src . ct original ${daddr} . ct original proto-dst . ct protocol`;
}

function noteClash(scope: RuleScope, address: AgentAddress): string {
  const sets = [setName.ofAddress("clashing", address.private), scope.words.named(clashingSet.name)];
  return sets.map((set) => `update @${set} { ${innerEnds(scope)} }`).join(" ");
}

/** The link through which this host sends what it opens; undefined if it needs none. */
function openingLink({ egress }: AgentAddress): LinkId | undefined {
  return egress.kind === "channel" || egress.kind === "direct" || egress.kind === "relayed" ? egress.link : undefined;
}

/** Whether this host and another one send from the public address. */
export function isShared(address: AgentAddress): boolean {
  return address.follows.length > 0 || openingLink(address) !== undefined;
}

/** Holder: for each owner, a chain that refuses a first packet if another instance has a flow with its ends. */
export function clashChains(scope: RuleScope, address: AgentAddress): Chain[] {
  const ownOpen = `${pureSyn} ${scope.words.outbound} ${scope.set(setName.ofAddress("own_open", address.private))}`;
  return address.follows.map(({ link }) => {
    const others = address.follows.filter((follow) => follow.link !== link);
    const rules = bothProtocols.flatMap((protocol) =>
      [
        ...(protocol === "tcp" ? [ownOpen] : []),
        ...clashesWith(scope, protocol, link, protocols[protocol].ofHolder),
        ...clashesWithOwners(scope, protocol, others),
      ].map((clash) => `${clash} counter name ${counterName("refused", link)} ${protocols[protocol].refusal}`),
    );
    return { name: scope.chain("clash_link", link), rules };
  });
}

/** Holder, output: sends the resets of {@link clashChains} through the channel. They have the peer's address. */
export function refusalsToOwners(scope: RuleScope): Rule[] {
  const { daddr, ttl } = scope.words;
  const follows = scope.state.addresses.flatMap((address) => address.follows);
  // The first rule for an owner takes all resets to it.
  const firsts = [...Map.groupBy(follows, ({ ownerPrivate }) => ownerPrivate).values()].flatMap(
    ([first]) => first ?? [],
  );
  return each(
    "refusals",
    firsts,
    ({ link, ownerPrivate }) =>
      `tcp flags & rst == rst ${daddr} ${ownerPrivate} fib saddr type != local ${ttl} set ${refusalTtl} goto ${scope.chain("follow_link", link)}`,
  );
}

/**
 * Holder, after its NAT: notes the connections that it opens. The first packet is dropped if it still clashes, which
 * only now shows for a container.
 */
export function noteOwnOpens(scope: RuleScope, address: AgentAddress): string[] {
  if (address.follows.length === 0) return [];
  const note = (seconds: number) =>
    keepOpen(scope.set(setName.ofAddress("own_open", address.private)), scope.words.outbound, seconds);
  return [
    ...bothProtocols
      .flatMap((protocol) => clashesWithOwners(scope, protocol, address.follows))
      .map((clash) => `ct state new ${clash} ${noteClash(scope, address)} drop`),
    `meta l4proto tcp ${isLasting} ${note(openSeconds.lasting)} accept`,
    `meta l4proto tcp ct direction original ${note(openSeconds.brief)} accept`,
  ];
}

/** Holder: frees the port of a connection that its peer has reset. Neither instance sends another packet in it. */
export function freeResetPorts({ words: { inbound } }: RuleScope, address: AgentAddress): string[] {
  const opened = address.follows.map(({ link }) => setName.ofLink("opened", link));
  return [setName.ofAddress("own_open", address.private), ...opened].map(
    (set) => `tcp flags & rst == rst ${inbound} @${set} update @${set} { ${inbound} timeout ${openSeconds.brief}s }`,
  );
}

/** Holder and owner, before their NAT: changes the source port. */
export function changePorts(scope: RuleScope): Rule[] {
  const { saddr, snatTo, named } = scope.words;
  const shared = scope.state.addresses.filter(isShared);
  const change = ({ private: own, follows }: AgentAddress): string =>
    `${snatTo(own, follows.length > 0 ? otherPorts.holder : otherPorts.owner)} fully-random`;
  const noted = bothProtocols.flatMap((protocol) => {
    const isIn = (set: string): string => `meta l4proto ${protocol} ${innerEnds(scope)} @${set}`;
    const rules = shared.map((address) => `${isIn(setName.ofAddress("clashing", address.private))} ${change(address)}`);
    return onlyFor(`noted_${protocol}`, isIn(named(clashingSet.name)), rules);
  });
  const found = each("clashes", shared, (address) =>
    bothProtocols
      .flatMap((protocol) => clashesWithOwners(scope, protocol, address.follows))
      .map((clash) => `${saddr} ${address.private} ${clash} ${change(address)}`),
  );
  return [...noted, ...found];
}

function datagramRefusal({ words: { saddr, daddr, icmp }, fabric }: RuleScope, { private: own }: AgentAddress): string {
  return `${icmp} type destination-unreachable ${icmp} code admin-prohibited ${daddr} ${own} ${saddr} ${fabric}`;
}

/** Owner, before connection tracking, which otherwise may not look at packets within the fabric. */
export function trackRefusals(scope: RuleScope, address: AgentAddress): string[] {
  return address.egress.kind === "normal" ? [] : [`${datagramRefusal(scope, address)} accept`];
}

/**
 * Owner, after connection tracking: takes the holder's refusal, which no socket sees. The repetition gets another port only
 * with a new tracking entry. The reset has removed the old one; for UDP the agent removes it.
 */
export function takeRefusals(scope: RuleScope, address: AgentAddress): string[] {
  const { daddr, ttl } = scope.words;
  if (openingLink(address) === undefined) return [];
  const arrived = `${scope.hasMark(arrivedMark(scope.host.marks))} ${daddr} ${address.private}`;
  const reset = `tcp flags & rst == rst ${ttl} ${refusalTtl} ${arrived}`;
  const report = `${refusalLimit} log group ${logGroups.refused} snaplen 128`;
  return [
    `${reset} ${noteClash(scope, address)} drop`,
    `${datagramRefusal(scope, address)} ct state related ${noteClash(scope, address)} ${report} drop`,
  ];
}
