/** What the rules for floating addresses are rendered from, and the names of their objects in the kernel. */
import { type AddressFamily, familyOf, type IpAddress } from "../../../core/flow/address.ts";
import type { PortRange } from "../../../core/flow/port-range.ts";
import type { MarkLayout } from "../nft/mark.ts";
import { addressKey } from "../nft/names.ts";
import { familyWords } from "../nft/rule-family.ts";
import type { Tunnel, TunnelKind } from "./tunnel.ts";

export const floatingAddressesMax = 256;
export const peersMax = 7;

/** Peers of all addresses of a host together. */
export const allPeersMax = 64;

/** How packets reach a peer. Addresses with a common peer must not differ in these. */
export interface ChannelSettings {
  /** `auto`: `direct` on a network segment of this host, otherwise `vxlan`. */
  readonly channel?: "auto" | "direct" | TunnelKind | undefined;
  /** Whether replies take the tunnel to the holder, or go to the clients directly. */
  readonly return?: "channel" | "direct" | undefined;
  /** The address by which the peers know this host. */
  readonly local?: IpAddress | undefined;
  /** File with the secret from which the hosts compute their WireGuard keys. */
  readonly keyFile?: string | undefined;
}

/** An address that other software moves between this host and its peers. */
export interface FloatingAddress extends ChannelSettings {
  readonly address: IpAddress;
  readonly peers: readonly IpAddress[];
  /** baton keeps only the connections to these ports. Without it, those to all ports. */
  readonly ports?: readonly PortRange[] | undefined;
  /** baton keeps no connection to these ports, even if `ports` includes them. */
  readonly except?: readonly PortRange[] | undefined;
  /** `client`: a client's new connections go to the host that has its old ones. */
  readonly affinity?: "client" | undefined;
}

/** The way from this host to a peer. */
export interface PeerPath {
  readonly address: IpAddress;
  /** The peer's number, below {@link allPeersMax}. It stays when other peers come and go. */
  readonly index: number;
  /** The address by which the peer knows this host. */
  readonly local: IpAddress;
  /** The device of the common network segment, or that of the tunnel. */
  readonly device: string;
  readonly mtu: number;
  readonly tunnel?: Tunnel;
  readonly returnPath: "channel" | "direct";
}

export interface Peer extends PeerPath {
  /** Of a peer on a common network segment. */
  readonly linkAddress?: string;
}

export interface FloatingLayout {
  readonly addresses: readonly FloatingAddress[];
  /** The peers that have a tunnel or a known link-layer address. */
  readonly peers: readonly Peer[];
  readonly marks: MarkLayout;
  /** A UDP flow ends when this host has sent nothing in it for this long. */
  readonly udpIdleMs: number;
  /** Other software has turned on connection tracking, so this host may translate addresses. baton never turns it on. */
  readonly isTracking: boolean;
  /** The agent fills each peer's {@link ownedSet}. */
  readonly hasOwnerSets: boolean;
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
  /** It has returned a report or a probe within the last day, so it has baton's rules. */
  "known",
  /** A report or a probe has left, and nothing has come from the peer since. */
  "unanswered",
  /** The first of these has left just now. */
  "awaited",
  /** This host's kernel has just sent a probe. */
  "probed",
  /** The peer has reported that it neither holds the address nor has connections of it. */
  "idle",
  /** The peer has reported that it holds the address. */
  "holding",
  /** The peer has reported that it does not. */
  "released",
  /** The peer's source test has arrived: its router takes packets from the address. */
  "routed",
  /** The peer has returned this host's source test. */
  "heard",
] as const;
export type PeerSet = (typeof peerSets)[number];

export const peerSet = (kind: PeerSet, peer: IpAddress): string => `${kind}_${addressKey(peer)}`;
/** Counts the packets that this host has handed to the peer. */
export const handedCounter = (peer: IpAddress): string => `handed_${addressKey(peer)}`;

/**
 * Flows that the trackers name as the peer's: floating address, client, protocol, client's port, port. The kernel deletes a
 * flow that the peer refuses.
 */
export const ownedSet = (peer: IpAddress): string => `owned_${addressKey(peer)}`;
/** Flows whose last packet the peer has handed on as the holder. The key is that of {@link ownedSet}. */
export const viaSet = (peer: IpAddress): string => `via_${addressKey(peer)}`;
/** Floating addresses that have such flows. */
export const detouredSet = "detoured";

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

/** The routing table in which the floating addresses are local. It is the one before those of a cluster's channels. */
export const localTable = 7_000;
/** The routing table of a peer's tunnel. */
export const tunnelTable = (peerIndex: number): number => localTable - allPeersMax + peerIndex;
export const isFloatingTable = (table: number): boolean => table >= tunnelTable(0) && table <= localTable;
