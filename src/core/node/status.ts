/**
 * The actual state of a node, which the node sends as a whole after every change. The types are the validated messages
 * of proto/baton/v1/node.proto, which documents their fields.
 */

import type { TroubleLists } from "../api/cause.ts";
import type { Check, Finding } from "../api/check.ts";
import type { DrainStatus, FlowGroups, SideCounts } from "../api/drain.ts";
import type { ErrorCode } from "../api/error.ts";
import type { ChannelKind } from "../api/policy.ts";
import type { Unreached } from "../api/reach.ts";
import type { EndCounts, OfflineReport } from "../api/remap.ts";
import type { IpAddress } from "../flow/address.ts";
import type { Port } from "../flow/port.ts";
import type { ProgressCounts } from "../flow/progress.ts";
import type { HostingReadiness } from "../placement/candidate.ts";
import type { ClaimReport, PeerEnd } from "./claim.ts";
import type { BaselineReport, ClientReport } from "./clients.ts";
import type { Fence } from "./fence.ts";
import type { SegmentReport } from "./segment.ts";
import type { LinkId, ShardPosition } from "./state.ts";

export type NodeKind = "agent" | "gateway";

/** What nodes of this version can do, and those of older ones may not. */
export const nodeFeatures = [
  "relay",
  "ports",
  "relay-options",
  "edges",
  "checks",
  "url-checks",
  "share",
  "cuts",
  "owners",
  "failover",
  "claims",
  "tries",
  "elements",
] as const;
export type NodeFeature = (typeof nodeFeatures)[number];

export interface NodeHello {
  readonly name: string;
  readonly kind: NodeKind;
  /** Hexadecimal, 32 digits. */
  readonly boot: string;
  readonly version: string;
  /** Hexadecimal, 48 digits. It changes with each reboot. */
  readonly kernel?: string;
  readonly held?: Fence;
  readonly devices: readonly Device[];
  readonly privateAddresses: readonly IpAddress[];
  readonly channels: readonly ChannelKind[];
  /** Public WireGuard key, base64. */
  readonly wireguardKey?: string;
  /** Public Ed25519 key, base64. Set if `channels` contains `ssh`. */
  readonly sshKey?: string;
  /** Where tunnels of other instances reach this host, if not at its private addresses. */
  readonly tunnelAddress?: IpAddress;
  /** Bytes; 0 for an agent. */
  readonly publicMtu: number;
  readonly offlineHook?: boolean;
  readonly resetsConnections?: boolean;
  readonly takesChanges?: boolean;
  readonly features?: readonly NodeFeature[];
  /** The sealed watermark of the node's receipts. Absent if it keeps none; see receipts.ts. */
  readonly receiptCover?: Uint8Array;
  /** Names of the check commands in the agent's configuration. */
  readonly checks?: readonly string[];
  /** From the last watch order. */
  readonly peers?: readonly PeerEnd[];
}

export interface Device {
  readonly name: string;
  /** "aa:bb:cc:dd:ee:ff", or empty. */
  readonly linkAddress: string;
  readonly mtu: number;
  readonly addresses: readonly { readonly address: IpAddress; readonly prefixLength: number }[];
}

export interface NodeStatus extends TroubleLists {
  readonly applied?: Fence;
  readonly faults: readonly NodeFault[];
  readonly barriers: readonly BarrierReport[];
  readonly loads: readonly LoadReport[];
  readonly proofs: readonly ProofReport[];
  readonly drains: readonly DrainReport[];
  readonly links: readonly LinkReport[];
  readonly retired: readonly IpAddress[];
  readonly hooks?: readonly HookReport[];
  /** Present while the state has `hostDrain`. */
  readonly drainStatus?: DrainStatus;
  /** Absent if the agent cannot host a tracker. */
  readonly hosting?: HostingReport;
  /** Trackers do not know the newest connections, because the agent can't publish them. */
  readonly flowsUnpublished?: boolean;
  /** Flows that the agent has published in snapshots or loaded from trackers since its start. */
  readonly flowsTransferred?: number;
  /** Next hops of the host's IPv4 default routes. */
  readonly defaultHops?: readonly IpAddress[];
  readonly untracked?: readonly UntrackedReport[];
  readonly floating?: readonly FloatingReport[];
  readonly progress?: readonly ProgressReport[];
  /** Replaces the devices of the hello; absent if they have not changed. */
  readonly devices?: readonly Device[];
  readonly checks?: readonly CheckReport[];
  /** Absent: not known. */
  readonly listeners?: readonly Listener[];
  /** Ports of servers that bind each address when their host gets it. Absent: not known. */
  readonly latePorts?: readonly Port[];
  readonly databases?: readonly DatabaseReport[];
  /** Number of the host's BGP sessions. Absent: not known. */
  readonly bgpSessions?: number;
  readonly censuses?: readonly FlowSummaryReport[];
  readonly sides?: readonly SideReport[];
  /** The watched hosts that have answered at least once. */
  readonly hosts?: readonly HostReport[];
  /** Absent while the agent publishes flow events and knows all UDP flows. */
  readonly tracking?: TrackingReport;
  /** Leaves out the addresses that the agent holds alone, as its state says. */
  readonly claims?: readonly ClaimReport[];
  readonly clients?: readonly ClientReport[];
  readonly baselines?: readonly BaselineReport[];
  readonly segments?: readonly SegmentReport[];
  /** Addresses of which this source may still get packets from a provider that is asked to move them. */
  readonly oldPathsInUse?: readonly IpAddress[];
  /** The services that an agent needs and can't reach. */
  readonly unreached?: readonly Unreached[];
}

export interface TrackingReport {
  /** The agent publishes no events, only snapshots. */
  readonly bySnapshot: boolean;
  /** Present if the host has too many connections for its table: the value that net.netfilter.nf_conntrack_max needs. */
  readonly neededEntries?: number | undefined;
  /** Time of tracking after which `unwatchedPorts` is empty. */
  readonly watchMs: number;
  /** Ports of UDP servers whose silent flows the agent does not know. */
  readonly unwatchedPorts: readonly Port[];
  /** UDP ports that are tracked all the time. */
  readonly trackedPorts: readonly Port[];
}

export interface CheckReport extends Finding {
  readonly check: Check;
  readonly address: IpAddress;
}

export interface Listener {
  readonly port: Port;
  /** "0.0.0.0" and "::" stand for all addresses of their family. */
  readonly address: IpAddress;
  /** An IPVS service whose real servers reply to the clients themselves. */
  readonly directRouting?: true;
  /** It matters for a move only with clients. Absent: the port's number decides (src/core/serving/server-ports.ts). */
  readonly needsClients?: boolean;
  /** The addresses at which clients have lately come to a listener that would not matter otherwise. */
  readonly clientsAt?: readonly IpAddress[];
}

/** A port of a server with one writer. */
export interface DatabaseReport extends Listener {
  /** "Redis" */
  readonly server: string;
}

export interface FlowSummaryReport extends FlowGroups {
  readonly address: IpAddress;
}

export interface SideReport extends SideCounts {
  readonly address: IpAddress;
}

export interface HostReport {
  readonly host: IpAddress;
  readonly answers: boolean;
}

export interface UntrackedReport {
  readonly address: IpAddress;
  readonly ports: readonly Port[];
}

export interface FloatingReport {
  readonly address: IpAddress;
  readonly holds: boolean;
  readonly connectionsLeft: number;
  readonly peers: readonly IpAddress[];
  /** Absent if all of their kernels answer. */
  readonly silentPeers?: readonly IpAddress[];
}

export interface HostingReport {
  /** As announced to the members of the cluster. */
  readonly readiness: HostingReadiness;
  /** Shards that have a copy here or are assigned to this tracker. */
  readonly shards: readonly number[];
  /** The tracker is draining, all members have had time to learn this, and it has no copy and gets none. */
  readonly vacated: boolean;
  /** Number of other trackers that accept shards. It is reported only while draining. */
  readonly takers: number;
}

export interface HookReport extends OfflineReport {
  readonly id: string;
}

export interface NodeFault {
  readonly code: ErrorCode;
  readonly message: string;
  readonly address?: IpAddress;
  readonly fence?: Fence;
  /** The link concerned, if the node does not know its public address. */
  readonly link?: LinkId;
}

/** For lists of troubles. */
export function faultText({ address, message }: NodeFault): string {
  return address === undefined ? message : `${address}: ${message}`;
}

export interface BarrierReport {
  readonly id: string;
  readonly positions: readonly ShardPosition[];
  readonly flows: number;
}

export interface LoadReport {
  readonly id: string;
  readonly entries: number;
}

export interface ProofReport {
  readonly id: string;
  readonly sender: string;
  readonly mtu: number;
}

export interface DrainReport {
  readonly address: IpAddress;
  readonly generation: bigint;
  readonly open: number;
  readonly atSwitch?: number;
  readonly opened: number;
  readonly cut: number;
  readonly superseded?: number;
  readonly unresettable?: number;
  readonly longestSilenceMs?: number;
  readonly timedOut?: number;
  readonly ended?: EndCounts;
  readonly interrupted?: number;
  readonly cutsDone?: readonly number[];
  /** A SYN cookie that the host has sent may still be valid. Absent from agents of version 0.7.0 and older. */
  readonly hasSynCookies?: boolean;
}

export interface ProgressReport extends ProgressCounts {
  readonly address: IpAddress;
  readonly generation: bigint;
  readonly sequence: number;
}

export interface LinkReport {
  readonly id: LinkId;
  readonly followedPackets: bigint;
  readonly followedBytes: bigint;
  readonly returnedPackets: bigint;
  readonly returnedBytes: bigint;
  readonly unknownPackets: bigint;
  readonly refusedPackets: bigint;
  readonly superseded: bigint;
  readonly probesSent: bigint;
  readonly probesAnswered: bigint;
  /** Absent from agents of version 0.2.0 and older. */
  readonly passedOnBytes?: bigint;
  readonly passedBackBytes?: bigint;
  /**
   * Why packets of followed flows don't take the fast path at this holder; "" if they do. Absent at the owner's end, and
   * from agents without a fast path.
   */
  readonly fastPathObstacle?: string;
  /** Why this holder does not forward packets to the owner, and the remedy; absent if it does. */
  readonly interruption?: string;
}

export const emptyStatus: NodeStatus = {
  faults: [],
  barriers: [],
  loads: [],
  proofs: [],
  drains: [],
  links: [],
  retired: [],
};
