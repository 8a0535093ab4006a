/** What the rules for floating addresses are rendered from, and the names of their objects in the kernel. */
import { type AddressFamily, familyOf, type IpAddress } from "../../flow/address.ts";
import type { MarkLayout } from "../nft/mark.ts";
import { addressKey } from "../nft/names.ts";
import { familyWords } from "../nft/rule-family.ts";

export const floatingAddressesMax = 256;
export const peersMax = 7;

/** An address that other software moves between this host and its peers. */
export interface FloatingAddress {
  readonly address: IpAddress;
  readonly peers: readonly IpAddress[];
}

/** A peer on a network segment of this host. */
export interface Peer {
  readonly address: IpAddress;
  readonly device: string;
  readonly linkAddress: string;
  /** This host's own address on that segment. */
  readonly local: IpAddress;
  readonly mtu: number;
}

export interface FloatingLayout {
  readonly addresses: readonly FloatingAddress[];
  /** The peers whose link-layer address is known. */
  readonly peers: readonly Peer[];
  readonly marks: MarkLayout;
  /** A UDP flow ends when this host has sent nothing in it for this long. */
  readonly udpIdleMs: number;
  /** Other software has turned on connection tracking, so this host may translate addresses. baton never turns it on. */
  readonly isTracking: boolean;
}

/** The statement `dup` exists only in tables of one family. */
export function floatingTable(family: AddressFamily): string {
  return `${familyWords[family].ip} baton_floating`;
}

/** Sets of floating addresses. Each peer has one of each kind, and only the kernel writes them. */
export const peerSets = [
  /** This host's agent sends reports about the address to the peer. */
  "asking",
  /** The peer's kernel returns them. */
  "answering",
  /** It returns those of full size, too. */
  "full_size",
  /** The peer has reported that it neither holds the address nor has connections of it. */
  "idle",
  /** The peer has reported that it holds the address. */
  "holding",
] as const;
export type PeerSet = (typeof peerSets)[number];

export const peerSet = (kind: PeerSet, peer: IpAddress): string => `${kind}_${addressKey(peer)}`;
/** Counts the packets that this host has handed to the peer. */
export const handedCounter = (peer: IpAddress): string => `handed_${addressKey(peer)}`;

/** UDP flows in which this host has sent: floating address, client, client's port, port. */
export const udpSet = "udp_flows";
/** Floating addresses for which clients still send to this host, although it does not hold them. */
export const straySet = "strays";

export function familiesOf(addresses: readonly FloatingAddress[]): AddressFamily[] {
  return [...new Set(addresses.map(({ address }) => familyOf(address)))];
}

export function peersOf(addresses: readonly FloatingAddress[]): IpAddress[] {
  return [...new Set(addresses.flatMap(({ peers }) => peers))];
}

export function sharedWith(peer: IpAddress, addresses: readonly FloatingAddress[]): IpAddress[] {
  return addresses.filter(({ peers }) => peers.includes(peer)).map(({ address }) => address);
}
