/** Counts how long hosts have been away, so that the leader can forget those that have joined with a reusable token. Pure. */

export interface AwayHost {
  readonly id: string;
  readonly forgetAfterMs: number;
  /** The host is in the inventory. */
  readonly hasConnected: boolean;
}

/** The counted time away, by the id of the host. */
export type Absences = ReadonlyMap<string, number>;

/** A longer gap between two counts means that the leader has not watched. */
export const countedStepMaxMs = 2_000;
/** A host that has just joined has yet to start its agent. */
export const firstConnectionMs = 300_000;
/** A partition looks like the end of many hosts, so their time passes this many times slower. */
export const partitionSlowdown = 4;

export function isOverdue({ id, forgetAfterMs, hasConnected }: AwayHost, absences: Absences): boolean {
  return (absences.get(id) ?? 0) >= (hasConnected ? forgetAfterMs : Math.max(forgetAfterMs, firstConnectionMs));
}

/**
 * A host that is not `away` begins again at zero. A partition slows the count, instead of raising the limit: otherwise the hosts
 * that return last would be overdue as soon as the first are back. `instances`: how many the cluster has.
 */
export function countAbsences(
  before: Absences,
  away: readonly AwayHost[],
  instances: number,
  passedMs: number,
): Absences {
  const missed = away.filter((host) => host.hasConnected && !isOverdue(host, before)).length;
  const mayBePartition = missed >= 2 && 3 * missed >= instances;
  const stepMs = Math.min(passedMs, countedStepMaxMs) / (mayBePartition ? partitionSlowdown : 1);
  return new Map(away.map(({ id }) => [id, before.has(id) ? (before.get(id) ?? 0) + stepMs : 0]));
}
