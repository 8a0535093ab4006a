/** What the rules for floating addresses are rendered from, and the names of their objects in the kernel. */

import type { Check } from "../../../core/api/check.ts";
import { type AddressFamily, familyOf, type IpAddress } from "../../../core/flow/address.ts";
import type { Port } from "../../../core/flow/port.ts";
import type { PortRange } from "../../../core/flow/port-range.ts";
import type { MarkLayout } from "../nft/mark.ts";
import { addressKey } from "../nft/names.ts";
import { familyWords } from "../nft/rule-family.ts";
import type { IpvsService } from "../nft/virtual-services.ts";
import type { Tunnel, TunnelKind } from "./tunnel.ts";

export const floatingAddressesMax = 256;
export const peersMax = 7;

/** Peers of all addresses of a host together. */
export const allPeersMax = 64;

/** How packets reach a peer. Addresses with a common peer must not differ in these settings. */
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
  /** baton keeps only the connections to these ports. If absent, baton keeps the connections to all ports. */
  readonly ports?: readonly PortRange[] | undefined;
  /** baton keeps no connection to these ports, even if `ports` includes them. */
  readonly except?: readonly PortRange[] | undefined;
  /** `client`: a client's new connections go to the host that has its old ones. */
  readonly affinity?: "client" | undefined;
  /** `planned`: baton follows only the moves of a planned drain. If absent, baton follows all moves. */
  readonly keep?: "all" | "planned" | undefined;
  /** In each drain and resume, the host that gets the address must pass these. The rules don't depend on them. */
  readonly checks?: readonly Check[] | undefined;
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
  readonly deviceIndex: number;
  /** Only a peer on a common network segment has a link-layer address here. */
  readonly linkAddress?: string;
}

/** The devices on which baton has turned off a check of IPv4 source addresses. */
export interface RelaxedDevices {
  readonly acceptLocal: readonly string[];
  /** The devices whose reverse-path filter was strict. */
  readonly looseFilter: readonly string[];
}

export interface FloatingLayout {
  readonly addresses: readonly FloatingAddress[];
  /** The addresses whose moves baton does not follow now. */
  readonly resting?: readonly IpAddress[];
  /** The peers that have a tunnel or a known link-layer address. */
  readonly peers: readonly Peer[];
  readonly marks: MarkLayout;
  /** A UDP flow ends when this host has sent nothing in it for this long. */
  readonly udpIdleMs: number;
  /** Other software has turned on connection tracking, so this host may translate addresses. baton never turns it on. */
  readonly isTracking: boolean;
  /** The addresses have rested since the rules were last restored. A tracking entry may then be of a flow that has moved away. */
  readonly hasRested?: boolean;
  /** The agent fills each peer's set `owned`. */
  readonly hasOwnerSets: boolean;
  /** Connection events may report what connection tracking counts. */
  readonly countsBytes?: boolean;
  /** How long a peer that drains may be silent. */
  readonly peerTimeoutMs: number;
  /** The addresses that this host holds or has connections of. */
  readonly served: readonly IpAddress[];
  /**
   * Clients' packets may pass between this host and a peer. It is false at a holder whose peers are all idle or dead. That host
   * lacks the guard and the rules that watch a drain, because they would cost each packet time.
   */
  readonly isFollowing: boolean;
  /** The host's routing rules are those of a transparent proxy. */
  readonly isTransparent: boolean;
  /** Devices on whose networks an address floats. */
  readonly sharedDevices: readonly string[];
  readonly relaxed?: RelaxedDevices;
  /** Around the moves of a planned drain, the rules note the new connections at these ports. */
  readonly watchedPorts?: readonly Port[];
  /** Absent unless IPVS may serve one of the addresses. `isTracked`: IPVS keeps entries in connection tracking. */
  readonly ipvs?: { readonly services: readonly IpvsService[]; readonly isTracked: boolean } | undefined;
}

/** The layout with only the addresses that baton follows, or only those that rest, and with their peers. */
export function partOf(layout: FloatingLayout, part: "followed" | "resting"): FloatingLayout {
  const isIn = (address: IpAddress): boolean => (layout.resting?.includes(address) ? "resting" : "followed") === part;
  const addresses = layout.addresses.filter(({ address }) => isIn(address));
  const named = peersOf(addresses);
  const peers = layout.peers.filter(({ address }) => named.includes(address));
  return { ...layout, addresses, peers, served: layout.served.filter(isIn) };
}

/** Each address family has its own table, because the statement `dup` does not exist in tables for both. */
export function floatingTable(family: AddressFamily): string {
  return `${familyWords[family].ip} baton_floating`;
}

/** Counts the packets that this host has handed to the peer. */
export const handedCounter = (peer: IpAddress): string => `handed_${addressKey(peer)}`;

export function ofFamily(addresses: readonly FloatingAddress[], family: AddressFamily): FloatingAddress[] {
  return addresses.filter(({ address }) => familyOf(address) === family);
}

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
/** The routing table that leads to a peer, through its tunnel if it has one. */
export const tunnelTable = (peerIndex: number): number => localTable - allPeersMax + peerIndex;
/** The routing table by which the rules find out that no device has an IPv4 address. */
export const awayTable: number = tunnelTable(0) - 1;
export const isFloatingTable = (table: number): boolean => table >= awayTable && table <= localTable;
