/**
 * The desired state of a node. The coordinator computes it as a whole, and the node applies it as a whole. The types
 * are the validated messages of proto/baton/v1/node.proto, which documents their fields.
 */

import type { Check } from "../api/check.ts";
import type { AgentEdge } from "../api/edge.ts";
import type { ChannelKind, ReturnPath, UnknownPolicy } from "../api/policy.ts";
import type { FlowSelection } from "../api/requests.ts";
import type { UdpPolicy } from "../api/udp-policy.ts";
import type { IpAddress, Prefix } from "../flow/address.ts";
import type { Layout } from "../flow/layout.ts";
import type { Port, PortSelection } from "../flow/port.ts";
import type { Need } from "../reach/needs.ts";
import type { ClaimOrder, LanAddress, PeerEnd } from "./claim.ts";
import type { ClientWatch } from "./clients.ts";
import type { SegmentRequest } from "./segment.ts";

/** 1 to {@link linkIdMax}. The routing table, packet mark and proof port are derived from it. */
export type LinkId = number;
export const linkIdMax = 1023;

/** A position in the event stream of one shard. */
export interface ShardPosition {
  readonly shard: number;
  readonly sequence: bigint;
}

export interface AgentState {
  readonly fabric: readonly Prefix[];
  readonly probeSource: IpAddress;
  readonly addresses: readonly AgentAddress[];
  readonly links: readonly Link[];
  readonly barriers: readonly BarrierRequest[];
  /** The agent runs the command that takes this host offline, once for this id. */
  readonly offline?: string;
  /** This host will be taken offline, so the tracker beside the agent hands over its shards. */
  readonly vacate?: true;
  /**
   * Private addresses whose connections with external peers were given up. Nobody can reach these connections any more,
   * so the agent ends them.
   */
  readonly discards?: readonly IpAddress[];
  /** Channels that this agent proves, because their address has no gateways. */
  readonly proofs?: readonly ProofRequest[];
  /** Private addresses to which somebody may map a public address behind baton's back. They reset no unknown connection. */
  readonly spares?: readonly IpAddress[];
  readonly checks?: readonly CheckRequest[];
  /** Lost owners whose clients this agent resets. */
  readonly orphans?: readonly OrphanRequest[];
  readonly clientWatches?: readonly ClientWatch[];
  /** Of the addresses that leave this host. */
  readonly baselineWatches?: readonly ClientWatch[];
  readonly segments?: readonly SegmentRequest[];
  readonly hostDrain?: HostDrainOrder;
}

/** The whole host drains, and its addresses have left it. */
export interface HostDrainOrder {
  readonly id: string;
  /** The agent runs its drainHook, once for this id. */
  readonly isHookDue: boolean;
}

export interface CheckRequest {
  readonly check: Check;
  readonly address: IpAddress;
  readonly private: IpAddress;
  /** Clients arrive at `address`, and otherwise at `private`. Absent from coordinators of version 0.5.0 and older. */
  readonly onHost?: boolean;
}

export interface OrphanRequest {
  readonly id: string;
  readonly address: IpAddress;
  readonly owner: string;
}

/** What a node observes for failovers and for lists of flows. It is no part of the desired state, and has no fence. */
export interface WatchOrder {
  /** Private addresses to which the node sends echo requests. */
  readonly hosts: readonly IpAddress[];
  readonly checks: readonly CheckRequest[];
  /** The node reports at least every {@link heartbeatMs}. */
  readonly heartbeat: boolean;
  /** Snapshots that an agent without continuous events is to publish. */
  readonly snapshots?: readonly BarrierRequest[];
  readonly claims?: readonly ClaimOrder[];
  /** Addresses that are about to be added. The agent asks its LAN for them. */
  readonly inquiries?: readonly LanAddress[];
  /** Addresses that the agent has taken, and that the cluster does not have on a LAN. */
  readonly dismissed?: readonly IpAddress[];
  /** Instances that were removed or revoked. The agent leaves them no LAN address that they take. */
  readonly departed?: readonly string[];
  /** The holders for which this agent is a standby. */
  readonly peers?: readonly PeerEnd[];
  /** Watches that outlast their remaps. */
  readonly clientWatches?: readonly ClientWatch[];
  /** The services that an agent calls to find out whether it reaches them. */
  readonly needs?: readonly Need[];
}

export const noWatch: WatchOrder = { hosts: [], checks: [], heartbeat: false };
export const heartbeatMs = 400;

export type Egress =
  | { readonly kind: "normal" }
  /** Connections opened from now on are recorded as old ones. */
  | { readonly kind: "armed"; readonly link: LinkId }
  | { readonly kind: "channel"; readonly link: LinkId }
  /** Replies use the host's own routes. Connections that the host itself opens from now on go through the channel. */
  | { readonly kind: "direct"; readonly link: LinkId }
  /** The gateways still send the address here. This host replies by its own routes, and passes new flows into the link. */
  | { readonly kind: "relay"; readonly link: LinkId }
  /** This host holds the address behind a relay, and sends everything through the link. */
  | { readonly kind: "relayed"; readonly link: LinkId };

/** True if the address has moved to another instance, so that only old flows still send from here. */
export function hasSwitched(egress: Egress): egress is Extract<Egress, { kind: "channel" | "direct" | "relay" }> {
  return egress.kind === "channel" || egress.kind === "direct" || egress.kind === "relay";
}

export interface AgentAddress {
  readonly address: IpAddress;
  readonly private: IpAddress;
  readonly generation: bigint;
  readonly egress: Egress;
  readonly holdOpens: boolean;
  readonly follows: readonly Follow[];
  readonly watchDrain: boolean;
  readonly cut: boolean;
  /** Set if another part of the address stays here: `egress`, `follows`, `watchDrain` and `cut` apply to this part only. */
  readonly moving?: PortSelection;
  /** Determines the shards to which the flows of the address are published. Default: one bucket. */
  readonly layout?: Layout;
  /** Set if this host has the address itself, so that `private` equals `address`. */
  readonly onHost?: OnHost;
  /** The segment size of TCP is lowered, so that packets have at most this many bytes. */
  readonly packetSize?: number;
  /** The edge may take the address from this host at any moment, or has just done so. */
  readonly guarded?: true;
  /** The edge may bring the address back to this host at any moment. */
  readonly returning?: true;
  /** The host resets no unknown connection. Only its own claims set this, so it is not on the wire. */
  readonly quiet?: true;
  /** The host sends its clients no TCP segment. It is not on the wire either. */
  readonly muted?: true;
  /** Present at the instance that decides about new flows. */
  readonly share?: Share;
  /** The agent counts this host's answers to clients for the remap of this generation. */
  readonly compared?: bigint;
  readonly cuts?: readonly CutOrder[];
  /** The agent resets TCP connections that have carried no data for this time. */
  readonly closeIdleMs?: number;
  /** Id of the remap that keeps this host's connections after the address has moved away. */
  readonly keptBy?: string;
}

export interface Share {
  /** Of the new flows, for the newest holder. */
  readonly percent: number;
  /** The instance that gets the others. */
  readonly source: string;
}

/** Resets some connections, or all of them over some time. */
export interface CutOrder extends FlowSelection {
  readonly id: number;
  readonly overMs: number;
  readonly done?: true;
}

/** Maximum number of cut orders that a drain remembers. */
export const cutOrdersMax = 16;

/** Whether the instance takes part in no remap and is no end of a relay. */
export function isAtRest({ links, addresses, discards }: AgentState): boolean {
  const isSteady = ({ egress, follows, holdOpens, watchDrain, cut, compared }: AgentAddress): boolean =>
    egress.kind === "normal" && follows.length === 0 && !holdOpens && !watchDrain && !cut && compared === undefined;
  return links.length === 0 && discards === undefined && addresses.every(isSteady);
}

/** Whether the agent may reset connections of the address while others go on. */
export function cutsSome({ cuts, closeIdleMs }: AgentAddress): boolean {
  return cuts !== undefined || closeIdleMs !== undefined;
}

/** The private address on the device at which the packets of this address arrive. */
export function hostAddressOf(address: AgentAddress): IpAddress {
  return address.onHost?.hostAddress ?? address.private;
}

export interface OnHost {
  /** A private address on the device at which the packets arrive. */
  readonly hostAddress: IpAddress;
  /** Absent: the host takes packets for the address, but attracts none. */
  readonly announce?: AgentEdge;
}

/** Maximum number of instances whose flows of one address a holder can follow. */
export const followsPerAddressMax = 16;

export interface Follow {
  readonly owner: string;
  readonly ownerPrivate: IpAddress;
  readonly link: LinkId;
  readonly unknown: UnknownPolicy;
  readonly settled: boolean;
  readonly loadId: string;
  readonly loadAtLeast: readonly ShardPosition[];
  /** This owner held the address directly before. UDP datagrams of unknown flows may belong to it. */
  readonly heldBefore?: true;
  /** New traffic of the owner's clients goes to it, too, until this long after the client's last flow has ended. */
  readonly clientAffinityMs?: number;
}

export interface Link {
  readonly id: LinkId;
  readonly kind: ChannelKind;
  readonly peer: string;
  readonly localPrivate: IpAddress;
  readonly peerPrivate: IpAddress;
  /**
   * Set if the link serves an address that is on both hosts. That address is `localPrivate`, and packets keep it in the
   * channel. This one and `peerPrivate` are the ends of the channel.
   */
  readonly hostAddress?: IpAddress;
  /** "aa:bb:cc:dd:ee:ff" */
  readonly peerLinkAddress: string;
  /** Public key of the other end, base64: WireGuard's, or for `ssh` an Ed25519 key. */
  readonly peerKey?: string;
  /** Address to which the tunnel sends its packets, if that is not `peerPrivate`. */
  readonly peerEndpoint?: IpAddress;
  readonly mtu: number;
  /** Size of the largest packet that fits, if that has fallen below `mtu`. */
  readonly pathMtu?: number;
  readonly ownerEnd: boolean;
  readonly returnPath: ReturnPath;
  /** Default: {@link defaultUdpPolicy}. */
  readonly udp?: UdpPolicy;
  /** The holder answers the owner's clients itself. Only its own agent sets this, so it is not on the wire. */
  readonly ownerDead?: true;
}

/** This host's end of the channel. */
export function localEndOf({ hostAddress, localPrivate }: Link): IpAddress {
  return hostAddress ?? localPrivate;
}

/** The address that the peer's connections have in the channel. */
export function servedAtPeer({ hostAddress, localPrivate, peerPrivate }: Link): IpAddress {
  return hostAddress === undefined ? peerPrivate : localPrivate;
}

export interface BarrierRequest {
  readonly id: string;
  readonly address: IpAddress;
  readonly snapshot: boolean;
}

export interface GatewayState {
  readonly fabric: readonly Prefix[];
  readonly publicPrefixes: readonly Prefix[];
  readonly probeSource: IpAddress;
  readonly mappings: readonly Mapping[];
  readonly accepts: readonly Accept[];
  readonly proofs: readonly ProofRequest[];
}

export interface Mapping {
  readonly address: IpAddress;
  readonly private: IpAddress;
  readonly generation: bigint;
}

export interface Accept {
  readonly address: IpAddress;
  readonly private: IpAddress;
  readonly retiring: boolean;
  /** Packets for these ports go to this private address, whatever the address's mapping says. */
  readonly ports?: readonly Port[];
}

export interface ProofRequest {
  readonly id: string;
  readonly link: LinkId;
  readonly targetPrivate: IpAddress;
  readonly mtu: number;
  /** Source address of the answer, if it has taken the path of return traffic. Absent: not checked. */
  readonly answerPrivate?: IpAddress;
  /** Continue to send the proof after it has come back. */
  readonly repeat?: true;
}
