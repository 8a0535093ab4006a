/**
 * What the rules for balanced addresses are rendered from. Any node may announce such an address. The node that gets the first
 * packet of a connection translates it, so only that node can serve it. A *claimant* is a node that may have connections.
 */
import { type AddressFamily, type IpAddress, ipAddressFromBytes } from "../../../core/flow/address.ts";
import type { Protocol } from "../../../core/flow/flow.ts";
import { fnv1a32 } from "../../../core/flow/shard.ts";
import { familyWords } from "../nft/rule-family.ts";

export const claimantsMax = 8;
export const addressesMax = 4_096;
export const portsMax = 65_536;
/** Each peer has four next hops in {@link hopNetworks}. */
export const nodesMax = 1_023;
/** Each uplink has a next hop in {@link uplinkHopNetworks}. */
export const uplinksMax = 255;

export const tunnelDevice = "baton-services";
export const balancedTable = (family: AddressFamily): string => `${familyWords[family].ip} baton_services`;

export interface BalancedPort {
  readonly address: IpAddress;
  readonly protocol: Protocol;
  readonly port: number;
}

export const portKey = ({ address, protocol, port }: BalancedPort): string => `${address} . ${protocol} . ${port}`;

export interface Peer {
  /** Its end of the tunnel. */
  readonly address: IpAddress;
  /** From 1 to {@link nodesMax}. Only this node uses it. */
  readonly number: number;
  /** Those of its addresses that are on no network segment of this node. */
  readonly routed: readonly IpAddress[];
}

/** A device at which the packets of outside clients arrive. */
export interface Uplink {
  readonly name: string;
  /** From 1 to {@link uplinksMax}. */
  readonly number: number;
}

/** The rules depend only on this, so their number is the same for any number of addresses and nodes. */
export interface RuleLayout {
  /** This node's end of the tunnel. */
  readonly local: IpAddress;
  readonly tunnelPort: number;
  readonly deviceIndex: number;
  readonly uplinks: readonly Uplink[];
  /** The tunnel's MTU, if clients can send larger packets. */
  readonly roomBytes: number | undefined;
  /** Peers hand packets to this node. Only then does it watch their delivery, which costs each packet time. */
  readonly isKeeping: boolean;
}

export interface SetLayout {
  readonly ports: readonly BalancedPort[];
  readonly uplinks: readonly Uplink[];
  readonly peers: readonly Peer[];
  /** The peers to ask about each address, in their order. */
  readonly claimants: ReadonlyMap<IpAddress, readonly IpAddress[]>;
  /** The peers that return no heartbeats. Only the guard and the next agent read this set. */
  readonly dead: ReadonlySet<IpAddress>;
  /** The dead peers that the rules don't ask. */
  readonly skipped: ReadonlySet<IpAddress>;
  /** The addresses that this node claims. */
  readonly claimed: ReadonlySet<IpAddress>;
}

/** What a packet in the tunnel means: "is this yours?", "it is not mine", "are you alive?" and "I am". */
export const messages = ["ask", "refuse", "probe", "answer"] as const;
export type Message = (typeof messages)[number];

/** 32 bits that all nodes compute alike, from a node's address or an uplink's name. */
export const idOf = (name: string): number => fnv1a32(name);
const hexOf = (name: string): string => idOf(name).toString(16).padStart(8, "0");
/** The id as a traffic class, and as a pair of ports. */
export const classOf = (name: string): string => `"${hexOf(name).replace(/^..../, "$&:")}"`;
export const portsOf = (node: IpAddress): [number, number] => [idOf(node) >>> 16, idOf(node) & 0xffff];

/**
 * The link-layer address of a node's tunnel device, or with `message` the destination of that message to the node.
 * The frame carries the meaning, so a client can't forge a message, and its packet needs no mark.
 * Destinations are multicast addresses, because a node that has lost its rules does not forward such frames.
 */
export function linkAddressOf(node: IpAddress, message?: Message): string {
  return (message === undefined ? "02:62" : `03:6${messages.indexOf(message)}`) + hexOf(node).replace(/../g, ":$&");
}

export const hopNetworks: Readonly<Record<AddressFamily, string>> = { 4: "169.254.80.0/20", 6: "fe80::ba:5000/116" };

/** The next hop on the tunnel's device to which the rules send a packet, so that it reaches this peer as this message. */
export function hopOf(family: AddressFamily, number: number, message: Message): IpAddress {
  return linkLocal(family, 0x5000 + number * messages.length + messages.indexOf(message));
}

export const uplinkHopNetworks: Readonly<Record<AddressFamily, string>> = {
  4: "169.254.96.0/24",
  6: "fe80::ba:6000/120",
};

/** The next hop on the tunnel's device to which the rules send a packet, so that it arrives at this uplink again. */
export const uplinkHopOf = (family: AddressFamily, number: number): IpAddress => linkLocal(family, 0x6000 + number);
export const uplinkLinkAddress = (name: string): string => `02:63${hexOf(name).replace(/../g, ":$&")}`;

function linkLocal(family: AddressFamily, last: number): IpAddress {
  const first = family === 4 ? [169, 254] : [0xfe, 0x80, ...new Uint8Array(11), 0xba];
  return ipAddressFromBytes(Uint8Array.of(...first, last >> 8, last & 0xff));
}
