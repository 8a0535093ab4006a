/** The public form of a remap. The coordinator's own record is in record.ts. */

import type { IpAddress } from "../flow/address.ts";
import type { Port } from "../flow/port.ts";
import type { Cause } from "./cause.ts";
import type { CheckResult } from "./check.ts";
import type { DrainEstimate, DrainSample, FlowGroups, RemapSides } from "./drain.ts";
import type { BatonError, DetailedError } from "./error.ts";
import type { ChannelKind, RemapPolicy } from "./policy.ts";

export const remapPhases = [
  "preparing",
  "arming",
  "switching",
  "draining",
  "finalizing",
  "completed",
  "aborting",
  "aborted",
] as const;
export type RemapPhase = (typeof remapPhases)[number];

export type RemapOutcome = "completed" | "cut" | "source-lost" | "target-lost" | "aborted";

/** Which end of a TCP connection sent the first FIN or reset. The server is the end at the draining host. */
export const endKinds = ["closedByClient", "closedByServer", "resetByClient", "resetByServer"] as const;
export type EndKind = (typeof endKinds)[number];
export type EndCounts = Readonly<Record<EndKind, number>>;

export interface RemapFlows {
  readonly atSwitch: number;
  readonly remaining: number;
  readonly closed: number;
  /** Who ended those of `closed` whose end the source's kernel has shown. Absent if the source has watched none. */
  readonly ended?: EndCounts;
  /** Those of `closed` that the server has reset, or that ended because it stopped. Absent if there are none. */
  readonly interrupted?: number;
  readonly superseded: number;
  readonly cut: number;
  readonly lost: number;
  readonly newAtTarget: number;
}

export interface RemapChannel {
  readonly kind: ChannelKind;
  readonly mtu: number;
  /** 0: not proven yet. */
  readonly provenMtu: number;
  /** Why this kind was chosen; absent if the request has named it. */
  readonly reason?: string;
  /** Why the target does not use the fast path; "" if it does. Absent: not known. */
  readonly fastPathObstacle?: string;
}

/** Whether existing connections' packets fit through a channel. Bytes, IP header included. */
export interface MtuVerdict {
  readonly needed: number;
  readonly carried: number;
  readonly fits: boolean;
}

export interface WaitingFor {
  readonly node: string;
  readonly sinceMs: number;
  readonly what: string;
  /** It may be absent from coordinators up to version 0.5.0. */
  readonly cause?: Cause;
}

/** The old connections of a drain don't work. */
export interface RemapStall {
  /** Where their packets are lost. docs/runbook.md lists the places; later versions may add some. */
  readonly place: string;
  readonly message: string;
}

/** What the target has seen of new clients, from the flip until now or until the remap ended. */
export interface RemapClients {
  /** A new client's packet has reached the target. */
  readonly reached: boolean;
  /** Absent: the target has served no client. */
  readonly firstServedAtMs?: number;
  /** Ports that were served before the move, and whose clients are refused or get no answer. */
  readonly unserved?: readonly Port[];
}

export const hookOutcomes = ["done", "failed", "timed-out", "unheard", "not-run"] as const;

/**
 * Result of the command that takes an instance offline. `unheard` means that the command was started but its result is
 * unknown.
 */
export interface OfflineReport {
  readonly outcome: (typeof hookOutcomes)[number];
  readonly message: string;
}

export interface Remap {
  readonly id: string;
  readonly address: IpAddress;
  readonly source: string;
  readonly sourcePrivate: IpAddress;
  readonly target: string;
  readonly targetPrivate: IpAddress;
  readonly generation: bigint;
  readonly phase: RemapPhase;
  readonly outcome?: RemapOutcome;
  readonly requestedBy: string;
  /** Milliseconds since the Unix epoch at which each phase was entered. */
  readonly phaseAtMs: Partial<Readonly<Record<RemapPhase, number>>>;
  readonly policy: RemapPolicy;
  readonly channel?: RemapChannel;
  readonly flows: RemapFlows;
  readonly followed: { readonly packets: bigint; readonly bytes: bigint };
  /** Time from the flip order until the source has acknowledged its part of the switch, by the coordinator's clock. */
  readonly switchMs?: number;
  readonly longestSilenceMs?: number;
  readonly waitingFor: readonly WaitingFor[];
  readonly stall?: RemapStall;
  readonly error?: BatonError;
  readonly offline?: OfflineReport;
  /** Further information for the operator. */
  readonly remarks?: readonly string[];
  /** What may harm clients, such as a port without a listener at the target. */
  readonly warnings?: readonly string[];
  /** The newest results of the policy's checks. */
  readonly checks?: readonly CheckResult[];
  /** The share at which a ramp ends; absent: none is under way. */
  readonly rampToPercent?: number;
  /** Present for a remap with a share. */
  readonly sides?: RemapSides;
  /** Who keeps the source busy. */
  readonly busy?: FlowGroups;
  readonly estimate?: DrainEstimate;
  /** The progress of the drain, oldest first. Lists and the JSON form leave it out. */
  readonly samples?: readonly DrainSample[];
  /** Ids of the remaps that move the other addresses of the group. */
  readonly companions?: readonly string[];
  /** Why the coordinators started this remap as a failover. */
  readonly failover?: string;
  /** When the target took the address over by itself. The phases began later, when a leader learnt of that. */
  readonly takenOverAtMs?: number;
  /** Why the address went back to the source before this remap was completed. */
  readonly returned?: string;
  /** Nobody has counted the source's connections, so their zeros in `flows` mean nothing. */
  readonly flowsUnknown?: true;
  /** Absent before the flip, and if the target's agent has not reported its clients. */
  readonly clients?: RemapClients;
}

/** The expected effect of a remap. */
export interface RemapPreview {
  readonly address: IpAddress;
  readonly source: string;
  readonly target: string;
  /** Absent if the target has no free private address. */
  readonly targetPrivate?: IpAddress;
  readonly policy: RemapPolicy;
  /** Absent if no channel is possible. */
  readonly channel?: RemapChannel;
  readonly flows: number;
  /** The trackers' count is not complete, so the source may have more flows. */
  readonly flowsUnknown?: true;
  /** Ports whose flows are missing in `flows`, because the source exempts them from connection tracking. */
  readonly untrackedPorts?: readonly Port[];
  readonly medianAgeMs?: number;
  readonly oldestAgeMs?: number;
  /** All reasons for which the remap would be refused; empty if it would start. */
  readonly refusals: readonly DetailedError[];
  /** Absent if no path between the two instances is known. */
  readonly mtu?: MtuVerdict;
  /** Further remarks for the operator. */
  readonly remarks?: readonly string[];
  /** What may harm clients, such as a port without a listener at the target. */
  readonly warnings?: readonly string[];
  /** Other addresses of the group, which would move too. */
  readonly companions?: readonly IpAddress[];
}
