/** What the coordinators answer about addresses, nodes, members and shards. */

import type { IpAddress } from "../flow/address.ts";
import type { Layout } from "../flow/layout.ts";
import type { Port } from "../flow/port.ts";
import type { LastMove } from "../placement/assignment.ts";
import type { HostingReadiness } from "../placement/candidate.ts";
import type { ReplicaPhase } from "../placement/replica-phase.ts";
import type { Cause, TroubleLists } from "./cause.ts";
import type { DrainStatus } from "./drain.ts";
import type { AddressEdge } from "./edge.ts";
import type { ClientEvidence } from "./maintenance.ts";
import type { AddressUpdate } from "./requests.ts";

export interface PortView {
  readonly port: Port;
  readonly instance: string;
  readonly private: IpAddress;
  /** Instance to which the gateways send the port, and which passes it on. */
  readonly relay?: string;
}

export interface AddressView extends AddressUpdate {
  readonly address: IpAddress;
  readonly instance: string;
  readonly private: IpAddress;
  readonly generation: bigint;
  /** Ports with a mapping or a relay of their own, sorted; absent if there are none. */
  readonly ports?: readonly PortView[];
  /** Instance to which the gateways send the address, and which passes it on. */
  readonly relay?: string;
  /** Absent: the gateways. */
  readonly edge?: AddressEdge;
  /** Id of the remap in progress. */
  readonly remap?: string;
  /** An instance that has taken the address over by itself. No remap has followed yet. */
  readonly takenBy?: string;
  /** What the address or its settings may do to clients. Only the answer to an addition or an update has them. */
  readonly warnings?: readonly string[];
}

/** An address that other software moves between instances. */
export interface FloatingAddressView {
  readonly address: IpAddress;
  /** The instances that have it in their configuration, by name. */
  readonly hosts: readonly FloatingHostView[];
}

export interface FloatingHostView {
  readonly instance: string;
  /** If not, the other fields are from the agent's last report. */
  readonly connected: boolean;
  readonly holds: boolean;
  /** Connections and UDP flows at an instance that does not hold the address. */
  readonly connectionsLeft: number;
  /** Its addresses that the other hosts have among their peers. */
  readonly ownAddresses: readonly IpAddress[];
}

export interface HeldBack {
  /** Why the coordinator sends the node no states; absent if it does. */
  readonly heldBack?: string;
  /** It may be absent from coordinators up to version 0.5.0. */
  readonly heldBackCause?: Cause;
}

export interface InstanceView extends HeldBack, TroubleLists {
  readonly name: string;
  readonly privateAddresses: readonly IpAddress[];
  /** The networks of its host, such as "10.0.1.0/24". Absent if the coordinator knows none. */
  readonly networks?: readonly string[];
  /** Public addresses mapped to it. */
  readonly addresses: readonly IpAddress[];
  readonly connected: boolean;
  /** Milliseconds since the Unix epoch; absent if it was never connected. */
  readonly lastSeenMs?: number;
  readonly version: string;
  /** Trackers may not know all connections of the instance. */
  readonly flowsUnknown?: boolean;
  /** The agent publishes no flow events at present. Trackers have its connections as of its last snapshot. */
  readonly flowsOnDemand?: boolean;
  /** Those of `addresses` that a standby is ready to take over without a leader. */
  readonly coveredAddresses?: readonly IpAddress[];
  /** Evacuations and failovers do not choose it. */
  readonly cordoned?: boolean;
  /** It is cordoned after a drain, so its host may go off at any time. */
  readonly drained?: boolean;
  /** It is not connected, after a drain that has ended. That may be its drain at shutdown. */
  readonly leftInOrder?: boolean;
  /** For each address that its drain or its resume has moved. Soon after a resume, only those whose clients fail. */
  readonly movedClients?: readonly ClientEvidence[];
  /** What its agent says once the addresses of a drain have left. */
  readonly drainStatus?: DrainStatus;
}

export interface GatewayView extends HeldBack, TroubleLists {
  readonly name: string;
  readonly connected: boolean;
  readonly lastSeenMs?: number;
  readonly version: string;
  /** The gateway has applied the newest address table. */
  readonly current: boolean;
}

export interface MemberView {
  readonly name: string;
  readonly roles: readonly string[];
  readonly address: string;
  readonly state: "alive" | "suspect" | "dead" | "left";
  /** 0 to 1. It is 0 if `loadUnknown` is set. */
  readonly load: number;
  /** The member does not gossip, or has not measured its load yet. */
  readonly loadUnknown?: true;
  /** For a standalone tracker: the instance on its host. It drains while that instance is drained. */
  readonly instance?: string;
  /** Absent: the member can't hold shards. */
  readonly hosting?: HostingReadiness;
  /** By the newest epoch. Absent if `hosting` is, and from coordinators up to version 0.4.0. */
  readonly shards?: { readonly primaries: number; readonly standbys: number };
  readonly lastMove?: LastMove;
}

export interface ShardView {
  readonly shard: number;
  readonly primary: string;
  /** Absent: the shard has one copy. */
  readonly standby?: string;
  readonly epoch: bigint;
  /** Messages that the primary has not applied yet. */
  readonly lag: number;
  /** Flows of the copy that answers. */
  readonly flows: number;
  readonly complete: boolean;
  /** Phase of the primary's copy; "away" if its tracker does not answer. */
  readonly state: ReplicaPhase | "away";
  readonly pinned: boolean;
}

/** An address with more than one bucket, or whose flows are moving to other buckets. */
export interface AddressShardsView {
  readonly address: IpAddress;
  readonly layout: Layout;
  readonly shards: readonly number[];
}

export interface ShardsView {
  readonly shards: readonly ShardView[];
  readonly addresses: readonly AddressShardsView[];
}

export interface BucketsSet {
  readonly epoch: bigint;
  readonly layout: Layout;
}
