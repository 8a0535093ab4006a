/**
 * What the coordinator stores about a remap, and what it keeps only in memory.
 *
 * A {@link RemapRecord} is stored before the coordinator sends anything that depends on it. The only exceptions are the
 * stages `return` and `barrier` (see switching.ts). {@link RemapLive} may be lost at any time: the coordinator rebuilds it
 * from the nodes' statuses.
 */

import type { Cause } from "../api/cause.ts";
import type { CheckResult } from "../api/check.ts";
import type { DrainEstimate, DrainSample, FlowGroups, RemapSides } from "../api/drain.ts";
import type { AddressEdge } from "../api/edge.ts";
import type { BatonError } from "../api/error.ts";
import type { ChannelKind, RemapPolicy } from "../api/policy.ts";
import type {
  EndCounts,
  OfflineReport,
  RemapClients,
  RemapFlows,
  RemapOutcome,
  RemapPhase,
  RemapStall,
} from "../api/remap.ts";
import type { ClientOutcome } from "../clients/judgement.ts";
import type { IpAddress } from "../flow/address.ts";
import type { Port } from "../flow/port.ts";
import type { PortRange } from "../flow/port-range.ts";
import type { Holder } from "../inventory/inventory.ts";
import type { CutOrder, LinkId, ShardPosition } from "../node/state.ts";
import type { StallState } from "./stall.ts";

/**
 * An instance whose flows the entry forwards (see entry.ts), and the channel between the two. Fields named after the target
 * describe the entry's end. A target behind a relay is an owner, too.
 */
export interface OwnerLink {
  /** Id of the remap that drains this owner. For the source, it is the id of this remap. */
  readonly remap: string;
  readonly owner: string;
  readonly ownerPrivate: IpAddress;
  readonly ownerLinkAddress: string;
  readonly targetLinkAddress: string;
  readonly link: LinkId;
  readonly kind: ChannelKind;
  /** Size of the largest packet that the channel must carry. Bytes, IP header included. */
  readonly packetSize: number;
  /**
   * Size of the largest packet that fits through the channel according to the devices' MTUs. Bytes, IP header included.
   */
  readonly mtu: number;
  /** Why this kind of channel was chosen; absent if the request has named it. */
  readonly reason?: string;
  /** Public WireGuard keys, base64. */
  readonly ownerKey?: string;
  readonly targetKey?: string;
  /** Where the tunnel reaches the two ends, if not at their private addresses. */
  readonly ownerEndpoint?: IpAddress;
  readonly targetEndpoint?: IpAddress;
  /** Positions of the owner's snapshot in the event stream; empty before arming. */
  readonly loadAtLeast: readonly ShardPosition[];
}

/**
 * - `flip`: the gateways map the address to the target
 * - `return`: all gateways have done so; the source replies by its return path, and the target may open connections
 * - `barrier`: the source publishes a barrier after the switch, and the trackers apply everything up to it
 * - `settle`: the target applies the policy for packets of unknown connections
 * - `retire`: the gateways stop translating the source's private address. The drain may begin meanwhile
 */
export const switchStages = ["flip", "return", "barrier", "settle", "retire"] as const;
export type SwitchStage = (typeof switchStages)[number];

export type PhaseState =
  | { readonly kind: "preparing" }
  | { readonly kind: "arming" }
  | { readonly kind: "switching"; readonly stage: SwitchStage }
  /**
   * - `cut`: the source resets its connections
   * - `retiring`: the drain is complete, and the gateways stop translating a source with direct return
   * - `released`: an operator released the drain, and the connections that the source resets already count as lost
   */
  | { readonly kind: "draining"; readonly cut: boolean; readonly retiring?: true; readonly released?: true }
  /**
   * - `released`: an operator released the drain, and the source may still have connections
   * - `offline`: everything else of the remap is removed, and the source is being taken offline
   */
  | { readonly kind: "finalizing"; readonly outcome: EndOutcome; readonly released?: true; readonly offline?: true }
  | { readonly kind: "completed"; readonly outcome: EndOutcome }
  | { readonly kind: "aborting"; readonly why: BatonError }
  | { readonly kind: "aborted"; readonly why: BatonError };

/** Outcome of a remap that has flipped. */
export type EndOutcome = Exclude<RemapOutcome, "aborted">;

export interface RemapRecord {
  readonly id: string;
  /** Version of this record, from 1. It is part of the key in the store, and a key is never reused. */
  readonly step: number;
  readonly idempotencyKey: string;
  readonly address: IpAddress;
  readonly source: string;
  readonly sourcePrivate: IpAddress;
  /** Generation under which the source held the address. */
  readonly sourceGeneration: bigint;
  /** Identity of the source's kernel at the flip (see src/host/kernel/network-identity.ts); absent if it was not known. */
  readonly sourceKernel?: string;
  readonly target: string;
  readonly targetPrivate: IpAddress;
  readonly generation: bigint;
  /** The entry before the flip, if it is a relay or becomes one. */
  readonly relay?: Holder;
  /** Absent: the gateways. */
  readonly edge?: AddressEdge;
  /** Somebody else has moved the address, so the driver is only asked where it is. */
  readonly adopts?: true;
  /** Every call to the driver was answered and has had its effect, so none can move the address later. */
  readonly callsAnswered?: true;
  readonly requestedBy: string;
  readonly policy: RemapPolicy;
  readonly owners: readonly OwnerLink[];
  readonly phase: PhaseState;
  /** The drain has begun, and the edge has not confirmed stage `retire` yet; see retirement.ts. */
  readonly sourceRetiring?: true;
  readonly phaseAtMs: Partial<Readonly<Record<RemapPhase, number>>>;
  /** The time that counts towards the deadline so far; see deadline.ts. */
  readonly drainedMs?: number;
  /** Packet size that every gateway has proven through the remap's channels; 0: not proven yet. */
  readonly provenMtu: number;
  readonly flows: Omit<RemapFlows, "ended" | "interrupted">;
  readonly traffic: readonly LinkTraffic[];
  readonly counts: readonly RunCounts[];
  readonly switchMs?: number;
  readonly longestSilenceMs?: number;
  /** As the source has reported them. */
  readonly ended?: EndCounts;
  readonly interrupted?: number;
  readonly offline?: OfflineReport;
  readonly remarks?: readonly string[];
  /** The share of the policy changes by one point every `stepMs`, until it is `toPercent`. */
  readonly ramp?: { readonly toPercent: number; readonly stepMs: number };
  readonly cuts?: readonly CutOrder[];
  /** Ids of the remaps that move the other addresses of the group. */
  readonly companions?: readonly string[];
  readonly failover?: Failover;
  /** The failover has stopped waiting for the flow table; see table-waits.ts. */
  readonly withoutTrackers?: true;
  /** When the target took the address over by itself. The phases began later, when a leader learnt of that. */
  readonly takenOverAtMs?: number;
  /** The moving ports that the source served when the remap was requested. Absent: none, or not known. */
  readonly servedPorts?: readonly Port[];
  /** The remap aborts before the flip if the target lacks a served port outside these ranges. Absent: it only warns. */
  readonly needsServersExcept?: readonly PortRange[];
  /** The warnings that still held at the end. */
  readonly warnings?: readonly string[];
  /** Why the address had gone back to the source at the end. */
  readonly returned?: string;
  readonly clients?: RemapClients;
  /** The last outcome of the drain that was not `pending`; see client-evidence.ts. */
  readonly clientOutcome?: ClientOutcome;
}

/** A side that gets no new flows for now; see bypass.ts. */
export interface Bypass {
  readonly instance: string;
  readonly reason: string;
}

export interface Failover {
  readonly reason: string;
  /** The source may be dead. The remap follows its connections, but waits for no owner before it drains. */
  readonly unattended?: true;
}

/** Traffic of the source's flows on one link. A remap has several entries if the address moves on during the drain. */
export interface LinkTraffic {
  readonly link: LinkId;
  readonly packets: bigint;
  readonly bytes: bigint;
  readonly superseded: number;
}

/** Counters of one run of an agent. */
export interface RunCounts {
  readonly node: string;
  readonly boot: string;
  readonly cut: number;
  readonly superseded: number;
  readonly opened: number;
}

/**
 * Something that a phase waits for. `what` is shown to operators as "waiting for <node>: <what>", and starts with "to".
 */
export interface Wait {
  readonly node: string;
  readonly what: string;
  /**
   * What is missing: an action of the node, any proof, one of full size, the progress of trackers or the edge, packets,
   * the result of a check, the full share, or the other remaps of a group.
   */
  readonly kind: "node" | "proof" | "size" | "tracker" | "edge" | "packets" | "check" | "share" | "group";
  /** Absent: the cause that follows from `kind`. */
  readonly cause?: Cause;
  /** A failover goes on without this after a short time; see table-waits.ts. */
  readonly isOptional?: true;
  /** The wait ends by itself after this time. It must be the only one of its step. */
  readonly forMs?: number;
  /** When that time has passed, by the monotonic clock. The wall clock may jump. */
  readonly endMs?: number;
}

/** `isCertain`: see {@link RemapRecord.callsAnswered}. */
export type DriverReport =
  | { readonly kind: "waiting"; readonly why: string; readonly isCertain?: undefined }
  | { readonly kind: "moved"; readonly isCertain: boolean }
  | { readonly kind: "refused"; readonly why: string; readonly isCertain: boolean };

/** A port that the source has served, and at which the target has no listener. */
export interface UnservedPort {
  readonly port: Port;
  /** The source has had flows there during the remap. */
  readonly hasClients: boolean;
  /** The source had a listener. If not, NAT rules may serve the port at both instances. */
  readonly hadListener: boolean;
}

export interface RemapLive {
  /** The source's last report is from before the switch, so it has no count of the old connections. */
  readonly isCountPending?: boolean;
  /** When this coordinator started to wait in the current phase, monotonic milliseconds; absent before that. */
  readonly enteredMs?: number;
  /** The awaited agents' counts of transferred flows, and when one has changed last, monotonic milliseconds; see time-limit.ts. */
  readonly transfers?: { readonly counts: ReadonlyMap<string, number>; readonly advancedMs?: number };
  /** The record was read from the store, so the previous leader may have been one stage further. */
  readonly resumed: boolean;
  /** The store has an earlier stage of the switch. */
  readonly unstored?: true;
  /** Both ends of every channel are up, so the gateways can send proofs. */
  readonly linksUp: boolean;
  readonly barriersPassed: readonly string[];
  /** Error of the trackers about a barrier that has not passed yet. */
  readonly barrierTrouble?: string;
  /** Since when a failover has waited for nothing but the flow table, monotonic milliseconds. */
  readonly tableWaitSinceMs?: number;
  /** When the flip was sent to the gateways, monotonic milliseconds. */
  readonly flipSentMs?: number;
  /** From when the deadline counts, monotonic milliseconds. */
  readonly drainStartMs?: number;
  readonly driver?: DriverReport;
  readonly flows: RemapFlows;
  readonly traffic: readonly LinkTraffic[];
  readonly counts: readonly RunCounts[];
  /** Why the holder does not forward the source's packets by the fast path; "" if it does. Absent: not known. */
  readonly fastPathObstacle?: string;
  /** Number of the source's flows in the trackers; absent until they are counted. */
  readonly tracked?: number;
  /** Since when the source has had no open connection and the channel's counters have not changed, and their values. */
  readonly quiet?: { readonly sinceMs: number; readonly counters: string };
  readonly ownershipPublished: boolean;
  /** Since when nothing has arrived from the source, and the holder's counters at that time; see source-loss.ts. */
  readonly silence?: { readonly sinceMs: number; readonly counters: string; readonly probesSent: bigint };
  /** Whether the old connections work; see stall-watch.ts. `sequences` identify the agents' reports that were read last. */
  readonly stallWatch?: {
    readonly link: LinkId;
    readonly sequences: readonly number[];
    readonly judged: StallState;
    readonly verdict?: RemapStall & { readonly node: string };
  };
  /** The message of the last stall, which stays after its end. */
  readonly lastStall?: string;
  /** The present stall began soon after the flip. */
  readonly stallsSinceFlip?: boolean;
  /** A client's packet has reached the target; see clients.ts. */
  readonly reached?: true;
  /** Those of the served ports at which the source has had open connections. */
  readonly clientPorts?: readonly Port[];
  /** Set once the source has not answered the target on their LAN: the neighbours that have answered the source. */
  readonly segmentNeighbours?: readonly IpAddress[];
  /** The present run of the source's agent, and the connections that were lost before it. */
  readonly lostBefore?: { readonly boot: string; readonly count: number };
  /** Since when the source's agent has been disconnected, monotonic milliseconds; absent while it is connected. */
  readonly disconnectedSinceMs?: number;
  /** `sinceMs`: wall clock, milliseconds since the Unix epoch. */
  readonly waits: readonly (Wait & { readonly sinceMs: number })[];
  /** Fault that a node reports after the flip. */
  readonly trouble?: BatonError;
  readonly checks?: readonly CheckResult[] | undefined;
  /** The source runs the HTTPS checks too, because a certificate of the target has expired. */
  readonly checksSource?: true | undefined;
  readonly bypass?: Bypass | undefined;
  readonly unserved?: readonly UnservedPort[];
  /** Since when servers of the target have yet to bind the address, monotonic milliseconds, and the ports that the drain waits for. */
  readonly binding?: { readonly sinceMs: number; readonly ports: readonly Port[] } | undefined;
  readonly warnings?: readonly string[] | undefined;
  /** When the ramp made its last step, monotonic milliseconds; absent while it pauses. */
  readonly rampedMs?: number | undefined;
  readonly sides?: RemapSides;
  readonly busy?: FlowGroups | undefined;
  readonly samples?: readonly DrainSample[];
  readonly estimate?: DrainEstimate | undefined;
}

export interface RemapState {
  readonly record: RemapRecord;
  readonly live: RemapLive;
}

export const noFlows: RemapFlows = {
  atSwitch: 0,
  remaining: 0,
  closed: 0,
  superseded: 0,
  cut: 0,
  lost: 0,
  newAtTarget: 0,
};

/** Initial state of a remap for a new leader (`resumed`: read from the store) or for a new request. */
export function takeUp(record: RemapRecord, resumed: boolean): RemapState {
  const { flows, traffic, counts } = record;
  const live = { resumed, linksUp: false, barriersPassed: [], ownershipPublished: false, waits: [] };
  return { record, live: { ...live, flows, traffic, counts } };
}

export const snapshotBarrierId = (id: string): string => `${id}.snapshot`;
export const switchBarrierId = (id: string): string => `${id}.barrier`;
export const proofId = (id: string, { link, kind }: OwnerLink): string => `${id}.proof.${link}.${kind}`;
export const loadId = (id: string, owner: string): string => `${id}.load.${owner}`;
export const orphansId = (id: string): string => `${id}.orphans`;
