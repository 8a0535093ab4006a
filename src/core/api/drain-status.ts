/** What a draining host says about its hook, and about the connections that stay. proto/baton/v1/inventory.proto explains the fields. */
import type { Port } from "../flow/port.ts";

export const drainHookStates = ["none", "waiting", "running", "done", "failed"] as const;

export interface DrainHookReport {
  readonly state: (typeof drainHookStates)[number];
  readonly message: string;
}

export const activities = ["busy", "idle", "vanished"] as const;
export type Activity = (typeof activities)[number];

/** The connections at one port. UDP flows count as busy. */
export interface HeldConnections extends Readonly<Record<Activity, number>> {
  readonly port: Port;
  /** Empty: not known. */
  readonly program: string;
}

export const heldPortsMax = 8;

export interface DrainStatus {
  readonly hook: DrainHookReport;
  /** Empty while the number of connections falls. The port with the most comes first. */
  readonly held: readonly HeldConnections[];
  /** The host has more connections than `held` counts. */
  readonly isSample: boolean;
}
