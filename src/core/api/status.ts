/** What one coordinator sees of the control plane. status.proto explains the fields. */
import type { BrokenPath } from "./reach.ts";

export const serviceRoles = ["coordinator", "tracker", "hosted-tracker"] as const;
export const serviceStates = ["ready", "not-ready", "dead", "left"] as const;

export interface ServiceStatus {
  readonly name: string;
  readonly role: (typeof serviceRoles)[number];
  readonly address: string;
  readonly state: (typeof serviceStates)[number];
  readonly version: string;
  readonly trouble?: string | undefined;
}

export interface ShardCopies {
  readonly shards: number;
  readonly assigned: readonly string[];
  readonly serving: readonly string[];
}

export interface NatsServerStatus {
  readonly endpoint: string;
  readonly address: string;
  readonly name: string;
  readonly version: string;
  readonly tooOldForCopies: boolean;
}

export interface StreamCopies {
  readonly name: string;
  readonly wanted: number;
  readonly current: readonly string[];
  readonly behind: readonly string[];
}

export interface EventHistory {
  readonly sinceMs: number;
  readonly bytes: number;
  readonly bytesMax: number;
}

export interface ClockDifference {
  readonly name: string;
  /** By how much the node's clock is ahead of the coordinator's. */
  readonly aheadMs: number;
}

const clockToleranceMs = 60_000;

export function clocksDiffer(aheadMs: number): boolean {
  return Math.abs(aheadMs) >= clockToleranceMs;
}

/** With the words that follow "the certificate". */
export const certificateFaults = { expired: "has expired", "not-yet-valid": "is not yet valid" } as const;
export type CertificateFault = keyof typeof certificateFaults;

export interface ControlStatus {
  readonly coordinator: string;
  readonly leader: string;
  readonly storeTrouble: string;
  readonly services: readonly ServiceStatus[];
  readonly shards: readonly ShardCopies[];
  readonly natsServers: readonly NatsServerStatus[];
  readonly streams: readonly StreamCopies[];
  readonly history?: EventHistory | undefined;
  readonly brokenPaths?: readonly BrokenPath[];
  readonly isNew?: boolean | undefined;
  readonly authorityExpiresAtMs: number;
  /** The coordinator's clock, and those that differ from it. */
  readonly time?: { readonly nowMs: number; readonly differences: readonly ClockDifference[] } | undefined;
  readonly controlChange?: string | undefined;
  readonly lastAdoption?: { readonly atMs: number; readonly addresses: number } | undefined;
}

/** The role of a member of the gossip. Undefined: it is neither coordinator nor tracker. */
export function serviceRoleOf(roles: readonly string[]): ServiceStatus["role"] | undefined {
  if (roles.includes("coordinator")) return "coordinator";
  if (!roles.includes("tracker")) return undefined;
  return roles.includes("agent") ? "hosted-tracker" : "tracker";
}

/** Counts the shards whose copies are at the same trackers. */
export function groupShards(shards: readonly Omit<ShardCopies, "shards">[]): readonly ShardCopies[] {
  const groups = new Map<string, ShardCopies>();
  for (const shard of shards) {
    const assigned = shard.assigned.toSorted();
    const serving = shard.serving.toSorted();
    const key = JSON.stringify([assigned, serving]);
    groups.set(key, { shards: (groups.get(key)?.shards ?? 0) + 1, assigned, serving });
  }
  return [...groups.values()];
}
