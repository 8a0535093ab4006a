/** What the rules of one address family are rendered from, and the matches and statements that they share. */
import type { IpAddress } from "../../../core/flow/address.ts";
import { formatMark, type MarkLayout } from "../nft/mark.ts";
import type { FamilyWords } from "../nft/rule-family.ts";
import type { FloatingLayout, Peer } from "./layout.ts";

export interface RuledPeer extends Peer {
  /** The floating addresses that it shares with this host. */
  readonly addresses: readonly IpAddress[];
  /** The same, as the right side of a match. */
  readonly shared: string;
}

export interface Scope {
  readonly words: FamilyWords;
  readonly layout: FloatingLayout;
  readonly peers: readonly RuledPeer[];
  /** The floating addresses, as the right side of a match. */
  readonly floating: string;
}

/** The kernel has the address as a local one, whoever has put it there. */
export const isHolder = "fib daddr type local";
export const isNoHolder = "fib daddr type != local";

export function fromPeer({ device, linkAddress }: Peer): string {
  return linkAddress === undefined ? `iifname "${device}"` : `iifname "${device}" ether saddr ${linkAddress}`;
}

export function dupTo({ address, device, tunnel }: Peer): string {
  return `dup to ${tunnel?.nextHop ?? address} device "${device}"`;
}

/** Sends a copy that arrives with this time to live. The kernel lowers it by one. */
export function copyTo({ ttl }: FamilyWords, peer: Peer, arrivingTtl: number): string {
  return `${ttl} set ${arrivingTtl + 1} ${dupTo(peer)}`;
}

/** The key of a flow in a packet from the client (`inbound`) or to the client. */
export function flowKey({ saddr, daddr }: FamilyWords, direction: "inbound" | "outbound"): string {
  return direction === "inbound"
    ? `${daddr} . ${saddr} . meta l4proto . th sport . th dport`
    : `${saddr} . ${daddr} . meta l4proto . th dport . th sport`;
}

export function flowKeyType({ addressType }: FamilyWords): string {
  return `${addressType} . ${addressType} . inet_proto . inet_service . inet_service`;
}

/**
 * For rules that most packets meet. Without it nft tests the protocol with `meta l4proto`, which takes longer than reading
 * IPv4's header. IPv6's header does not name the protocol if extension headers follow.
 */
export function carries({ family }: FamilyWords, protocol: string): string {
  return `${family === 4 ? "ip protocol" : "meta l4proto"} ${protocol}`;
}

export function setMark({ mask }: MarkLayout, mark: number): string {
  return `meta mark set meta mark & ${formatMark(~mask)} | ${formatMark(mark)}`;
}

export function hasMark({ mask }: MarkLayout, mark: number): string {
  return `meta mark & ${formatMark(mask)} == ${formatMark(mark)}`;
}

/** A single value is not written as a set, because it is compared much faster. */
export function matchOf(values: readonly string[]): string {
  return values.length === 1 ? `${values[0]}` : `{ ${values.join(", ")} }`;
}
