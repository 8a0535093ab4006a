/** What a remap shows of its drain, besides the counts of its flows. proto/baton/v1/remap.proto explains the fields. */
import type { Port } from "../flow/port.ts";

export interface SideCounts {
  readonly accepted: number;
  readonly refused: number;
  readonly resets: number;
}

export interface RemapSides {
  readonly source: SideCounts;
  readonly target: SideCounts;
}

export interface FlowGroup {
  readonly name: string;
  readonly flows: number;
}

export interface FlowGroups {
  readonly ports: readonly FlowGroup[];
  readonly networks: readonly FlowGroup[];
  readonly ages: readonly FlowGroup[];
}

/** Maximum number of groups in one list. */
export const flowGroupsMax = 64;

export interface DrainEstimate {
  /** Milliseconds since the Unix epoch. Absent: the number of flows does not fall. */
  readonly endsAtMs?: number;
}

export interface DrainSample {
  /** Milliseconds since the Unix epoch. */
  readonly atMs: number;
  readonly remaining: number;
  readonly newAtTarget: number;
}

export const samplesMax = 120;

// What a draining host says about its hook, and about the connections that stay. proto/baton/v1/inventory.proto explains the fields.

export const drainHookStates = ["none", "waiting", "running", "done", "failed"] as const;

export interface DrainHookReport {
  readonly state: (typeof drainHookStates)[number];
  readonly message: string;
  /** Ports at which a server listened before the hook, and no longer did after it. Absent: none. */
  readonly vanishedPorts?: readonly Port[];
}

export const vanishedPortsMax = 8;

export const activities = ["busy", "idle", "vanished"] as const;
export type Activity = (typeof activities)[number];

/** The connections at one port. UDP flows count as busy. */
export interface HeldConnections extends Readonly<Record<Activity, number>> {
  readonly port: Port;
  /** Empty: not known. */
  readonly program: string;
}

export const heldPortsMax = 8;

/** A server with clients at the host's own addresses, which no drain moves. */
export interface OtherServer {
  readonly port: Port;
  /** Empty: not known. */
  readonly program: string;
  /** Its open connections or UDP flows. 0: its connections are short, and several have just ended. */
  readonly connections: number;
}

export const otherServersMax = 8;

export interface DrainStatus {
  readonly hook: DrainHookReport;
  /** Empty while the number of connections falls. The port with the most comes first. */
  readonly held: readonly HeldConnections[];
  /** The host has more connections than `held` counts. */
  readonly isSample: boolean;
  /** The one with the most connections comes first. Absent: there is none, or the agent is of version 0.7.0. */
  readonly otherServers?: readonly OtherServer[];
}
