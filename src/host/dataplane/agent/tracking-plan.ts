/**
 * Decides how much connection tracking the agent asks of the kernel. The kernel drops new connections while its table is
 * full, so on a host that would track nothing without baton, the agent must keep room in it (SPEC D41).
 */
import type { Port } from "../../../core/flow/port.ts";
import type { Sysctl } from "../nft/ipv6-forwarding.ts";

export const trackingKinds = ["always", "on-demand"] as const;
export type TrackingKind = (typeof trackingKinds)[number];

export interface TrackingFacts {
  /** A remap needs the entries and their events, so tracking can't pause. */
  readonly isMoving: boolean;
  /** Events are wanted without a remap, too. */
  readonly isContinuous: boolean;
  /** Other programs use the table. Its size and timeouts are theirs then. */
  readonly isShared: boolean;
  /** The table was nearly full without a remap, or during this one. */
  readonly isPaused: boolean;
  readonly isCrowded: boolean;
  /** UDP ports that are tracked without events, too. */
  readonly ports: readonly Port[];
  readonly entriesMax: number;
}

export interface TrackingPlan {
  /** Set if the agent takes no events. The kernel then tracks only these UDP ports for it. */
  readonly trackedAtRest: readonly Port[] | undefined;
  readonly sysctls: readonly Sysctl[];
}

/** Share of the table from which it is crowded. The rest is for the connections that begin until the agent has acted. */
export const crowdedShare = 0.75;
/** At this rate the entries of ended connections fill a quarter of the table. */
const connectionsPerSecond = 20_000;
/** The kernel's own timeout after a reset. */
const endedSecondsMax = 10;

export function planTracking(facts: TrackingFacts): TrackingPlan {
  const { isMoving, isContinuous, isShared, isPaused, isCrowded, ports, entriesMax } = facts;
  if (isShared) return { trackedAtRest: isMoving || isContinuous ? undefined : [], sysctls: [] };
  const seconds = Math.max(1, Math.min(endedSecondsMax, Math.floor(entriesMax / 4 / connectionsPerSecond)));
  const brief = (timeout: string): Sysctl => ({ path: `net/netfilter/nf_conntrack_${timeout}`, value: `${seconds}` });
  const ended = [brief("tcp_timeout_time_wait"), brief("tcp_timeout_close")];
  // A flow with datagrams in both directions for two seconds has another timeout.
  if (isMoving) return { trackedAtRest: undefined, sysctls: isCrowded ? [...ended, brief("udp_timeout")] : ended };
  if (isPaused) return { trackedAtRest: [], sysctls: [] };
  if (isContinuous) return { trackedAtRest: undefined, sysctls: ended };
  return { trackedAtRest: ports, sysctls: [] };
}

/** A size of the table with room for twice the connections, because ended ones keep their entries for up to two minutes. */
export const neededEntries = (connections: number): number => 2 ** Math.ceil(Math.log2(2 * connections));
