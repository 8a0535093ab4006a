/** The cluster members that may hold shards, as reported by gossip, and their capacity. */

/**
 * - `ready`: accepts shards
 * - `closed`: keeps its shards and accepts no more
 * - `draining`: hands over all of its shards, because its host will stop
 * - `reserve`: holds shards only while too few others accept them; see reserve.ts
 */
export const hostingReadiness = ["ready", "closed", "draining", "reserve"] as const;
export type HostingReadiness = (typeof hostingReadiness)[number];

/** Replaces a value that only later versions know. The member keeps its shards and gets no more. */
export const unknownReadiness: HostingReadiness = "closed";

export function readinessOf(word: string): HostingReadiness {
  return hostingReadiness.find((known) => known === word) ?? unknownReadiness;
}

export interface Candidate {
  readonly name: string;
  /** host:port or unix:PATH */
  readonly endpoint: string;
  /**
   * `left`: the member holds shards and has announced that it leaves; it may return soon. Dead members are not
   * candidates.
   */
  readonly state: "alive" | "suspect" | "left";
  /** 0 to 1. Gossip reports it in steps of an eighth. Absent if the member has not reported one. */
  readonly load?: number | undefined;
  /** Most of the load comes from other programs than the tracker. */
  readonly isApplicationLoad?: boolean;
  readonly cpus: number;
  readonly memoryBytes: number;
  /** Members of one host fail together. Absent if the host is unknown: the member then counts as a host of its own. */
  readonly host?: string;
  /** Members of one zone may fail together. Absent if the zone is unknown. */
  readonly zone?: string;
  readonly hosting: HostingReadiness;
  /** The tracker runs beside an agent, on a machine that also does other work. */
  readonly besideAgent?: boolean;
  /** Shards of which this member's copy is complete and has caught up. Absent if this is unknown. */
  readonly caughtUp?: readonly number[];
  /** The epoch that the member followed when it reported `caughtUp`. */
  readonly reportedEpoch?: bigint;
  /** By shard, a text that changes whenever the member's copy makes progress. Absent if its tracker does not answer. */
  readonly progress?: ReadonlyMap<number, string>;
  /** The tracker does not answer because of a fault at this coordinator, so nothing is known about its progress. */
  readonly isHidden?: boolean;
  /** Why those who need the tracker can't use it now. */
  readonly obstacle?: string;
  /** The member has failed lately, and gets no copies. progress.ts decides this and the next field. */
  readonly fault?: MemberFault;
  /** The member has failed, and no copy has caught up there since. It gets one copy at a time. */
  readonly isOnTrial?: boolean;
}

/** With `copy-stalled`, the member keeps the copies that have caught up. With `member-unreachable`, it keeps none. */
export type MemberFault =
  { readonly kind: "copy-stalled" } | { readonly kind: "member-unreachable"; readonly obstacle: string };

/** In {@link Candidate.progress}: the tracker's version does not report the progress of a transfer. */
export const unknownProgress = "unknown";

export interface Candidates {
  now(): readonly Candidate[];
  onChange(listener: () => void): Disposable;
}

/**
 * Memory that corresponds to one processor. A gigabyte of flows keeps about one processor busy. The scarcer of the two
 * determines a machine's size.
 */
const memoryPerCpuBytes = 2 * 1024 ** 3;
/** Limits for the size of a machine, because the values that machines report may be wrong. */
const sizeMin = 0.5;
const sizeMax = 16;
/** Part of the size that counts if the tracker runs beside an agent, because the machine also does other work. */
const sharedHostPart = 0.5;

/** Returns the capacity of a candidate relative to others. 1 is one processor with its memory. */
export function sizeOf({ cpus, memoryBytes, besideAgent }: Candidate): number {
  const told = Math.min(cpus, memoryBytes / memoryPerCpuBytes);
  const size = Number.isFinite(told) ? Math.min(sizeMax, Math.max(sizeMin, told)) : 1;
  return besideAgent === true ? size * sharedHostPart : size;
}

/** True if the candidate can be given new shards. */
export function takesShards({ state, hosting, obstacle, fault }: Candidate): boolean {
  return state === "alive" && hosting === "ready" && obstacle === undefined && fault === undefined;
}

/** True if a member with this readiness takes over the shards of one that drains. */
export function replacesOthers(hosting: HostingReadiness | undefined): boolean {
  return hosting === "ready" || hosting === "reserve";
}

export function hostOf({ host, name }: Candidate): string {
  return host ?? name;
}

export function sharesHost(one: Candidate, other: Candidate): boolean {
  return hostOf(one) === hostOf(other);
}

/** True if a shard's copies are on two hosts, and would be on one after a move. `other` has the copy that stays. */
export function joinsHosts(from: Candidate, to: Candidate, other: Candidate): boolean {
  return sharesHost(to, other) && !sharesHost(from, other);
}

export function sharesZone(one: Candidate, other: Candidate): boolean {
  return one.zone !== undefined && one.zone === other.zone;
}
