/** What the rules of one address family are rendered from, and the matches and statements that they share. */
import type { AddressFamily, IpAddress } from "../../../core/flow/address.ts";
import type { KernelSet } from "../nft/kernel-set.ts";
import { formatMark, keptMark } from "../nft/mark.ts";
import { addressKey } from "../nft/names.ts";
import type { FamilyWords } from "../nft/rule-family.ts";
import type { Chain } from "../nft/table-update.ts";
import type { FloatingAddress, FloatingLayout, Peer } from "./layout.ts";
import { type HostSet, type PeerSet, udpSet } from "./sets.ts";

export interface RuledPeer extends Peer {
  /** The floating addresses that the peer shares with this host. */
  readonly addresses: readonly IpAddress[];
  /** `addresses`, as the right side of a match. */
  readonly shared: string;
  readonly sets: Readonly<Record<PeerSet, KernelSet>>;
}

export interface Scope {
  readonly words: FamilyWords;
  readonly layout: FloatingLayout;
  readonly addresses: readonly FloatingAddress[];
  readonly peers: readonly RuledPeer[];
  /** The floating addresses, as the right side of a match. */
  readonly floating: string;
  readonly sets: Readonly<Record<HostSet, KernelSet>>;
}

/** The places in the common chains at which a feature can add rules. */
export type InsertionPoint =
  /** Packets that arrive for other addresses. */
  | "foreign"
  /** Packets that arrive for a floating address, after those of peers were taken. */
  | "arriving"
  /** The packets of `arriving` that begin a flow or belong to none. */
  | "unclaimed"
  /** Packets for a floating address, before the host's NAT creates an entry for them. */
  | "untranslated"
  /**
   * Packets for a floating address, after the host's NAT and just before routing. Only a host with connection tracking has this
   * place and `untranslated`.
   */
  | "routing"
  /** Packets for any address, after the host's NAT and just before routing. */
  | "anyRouting"
  /** Packets for a floating address that end at this host. */
  | "input"
  /** Packets that this host does not know, before it asks a peer. */
  | "search"
  /** Packets that stay at a holder after its peers have returned them. */
  | "unowned"
  /** All packets that leave. */
  | "leaving"
  /** Packets that leave from a floating address, except refusals and those within a TCP connection. */
  | "sent"
  /** Packets that leave for a floating address, except those within a TCP connection: reports, and copies for peers. */
  | "handed";

/** The places that exist for each peer. */
export type PeerPlace =
  /** The peer's packets for a floating address that are neither questions nor answers. */
  | "fromPeer"
  /** The peer's reports. */
  | "report"
  /** The clients' packets that the peer asks about. */
  | "asked"
  /** The packets that the peer returns, including this host's reports. */
  | "returned"
  | "probeReturned"
  /** Packets that a holder is about to hand to the peer. `return` goes on to the next peer. */
  | "ask";

/** The rules of one feature. */
export type FeatureRules = { readonly [place in InsertionPoint]?: readonly string[] } & {
  readonly [place in PeerPlace]?: (peer: RuledPeer) => readonly string[];
} & { readonly chains?: readonly Chain[] };

/** The rules of all features at a place. */
export interface Places {
  at(place: InsertionPoint): string[];
  of(peer: RuledPeer, place: PeerPlace): string[];
}

/** Matches a packet for which this host has a socket. A listener counts too. */
export const hasSocket = "socket transparent { 0, 1 }";
export const isTranslated = "ct status snat,dnat";

/** The addresses whose clients stay with the host that has their connections. */
export const stickyAddresses = ({ addresses }: Scope): IpAddress[] =>
  addresses.filter(({ affinity }) => affinity === "client").map(({ address }) => address);

/** The name of a chain that each peer has. */
export const chainOf = (job: string, { address }: Peer): string => `${job}_${addressKey(address)}`;
/** Returns a packet that the peer has asked about. */
export const refuse = (peer: Peer): string => `goto ${chainOf("return_to", peer)}`;

export function fromPeer({ device, linkAddress }: Peer): string {
  return linkAddress === undefined ? `iifname "${device}"` : `iifname "${device}" ether saddr ${linkAddress}`;
}

/**
 * Sends the peer a copy of the packet. A saved ruleset that names the device would not load before the device exists. `numgen` gives
 * its index as a plain number.
 */
export function dupTo({ address, deviceIndex, tunnel }: Peer): string {
  return `dup to ${tunnel?.nextHop ?? address} device numgen random mod 1 offset ${deviceIndex}`;
}

/** Sends a marked copy that arrives with this time to live. The kernel lowers it by one. */
export function copyTo(scope: Scope, peer: Peer, arrivingTtl: number): string {
  return `${mark(scope)} ${scope.words.ttl} set ${arrivingTtl + 1} ${dupTo(peer)}`;
}

/** A copy of a packet that stays here, and so must keep its time to live. The copy has a traffic class until it gets its code. */
export function sideCopy(scope: Scope, code: number): { sendTo(peer: Peer): string; readonly setCode: string } {
  const trafficClass = `ba70:${code}0`;
  return {
    sendTo: (peer) =>
      `${mark(scope)} meta priority set ${trafficClass} ${dupTo(peer)} ${restoreMark(scope)}meta priority set none`,
    setCode: `meta priority ${trafficClass} ${scope.words.ttl} set ${code}`,
  };
}

/** One bit of the packet's mark selects a routing table in which the floating addresses are local. Other bits stay. */
export const mark = ({ layout }: Scope): string => `meta mark set meta mark | ${formatMark(keptMark(layout.marks))}`;
export const unmark = ({ layout }: Scope): string => `meta mark set meta mark & ${formatMark(~keptMark(layout.marks))}`;
/** Gives a packet back the mark that it had in the chain that decides. Only without tracking does that chain mark. */
export const restoreMark = (scope: Scope): string => (scope.layout.isTracking ? `${unmark(scope)} ` : "");

/** The key of a flow in a packet from the client (`inbound`) or to the client. */
export function flowKey({ saddr, daddr }: FamilyWords, direction: "inbound" | "outbound"): string {
  return direction === "inbound"
    ? `${daddr} . ${saddr} . meta l4proto . th sport . th dport`
    : `${saddr} . ${daddr} . meta l4proto . th dport . th sport`;
}

export function flowKeyType({ addressType }: FamilyWords): string {
  return `${addressType} . ${addressType} . inet_proto . inet_service . inet_service`;
}

/** The key of {@link udpSet} in a client's datagram. */
export const datagramKey = ({ saddr, daddr }: FamilyWords): string => `${daddr} . ${saddr} . udp sport . udp dport`;
export const isKnownFlow = (words: FamilyWords): string => `${carries(words, "udp")} ${datagramKey(words)} @${udpSet}`;

/**
 * Matches the protocol, in rules that most packets meet. Without this match nft tests the protocol with `meta l4proto`, which takes
 * longer than reading IPv4's header. IPv6's header does not name the protocol if extension headers follow.
 */
export function carries({ family }: FamilyWords, protocol: string): string {
  return `${family === 4 ? "ip protocol" : "meta l4proto"} ${protocol}`;
}

/** Turns an address into one that no host has, and back. */
const inversion: Readonly<Record<AddressFamily, string>> = { 4: "255.255.255.255", 6: "ffff:ffff::" };
export const invertDestination = ({ words: { daddr, family } }: Scope): string =>
  `${daddr} set ${daddr} ^ ${inversion[family]}`;

/** In the input hook: accepts a packet within a TCP connection if this host has its socket, and asks the peers otherwise. */
export function findSocket(scope: Scope): string[] {
  const { saddr } = scope.words;
  const { floating } = scope;
  const invert = invertDestination(scope);
  return [
    `iif lo ${saddr} ${floating} accept`,
    // Finds sockets without an owner, such as closed ones that still send. If the kernel has found none, `socket` searches
    // again. With another destination it can find only a listener on all addresses.
    invert,
    "socket wildcard 1 goto unknown",
    `${hasSocket} ${invert} accept`,
    "goto unknown",
  ];
}
