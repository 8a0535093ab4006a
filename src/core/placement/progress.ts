/**
 * Finds the members that are alive and still of no use: a copy makes no progress there, or others can't reach them. Pure:
 * computed from successive reports.
 *
 * A copy is expected to make progress only while another member reports a copy of its shard that has caught up. So no
 * member is blamed for an outage of NATS, for messages that all copies lack, or for a coordinator that reaches nobody.
 */
import { type Assignment, holdersOf } from "./assignment.ts";
import { type Candidate, type MemberFault, unknownProgress } from "./candidate.ts";
import type { PlacementPolicy } from "./policy.ts";

/** For how long something has not changed. */
interface Wait {
  readonly mark: string | undefined;
  readonly waitedMs: number;
}

interface Failure {
  readonly fault: MemberFault;
  /** The last time at which the fault was seen. */
  readonly atMs: number;
  /** Failures in a row, with less than {@link forgottenMs} between them. */
  readonly count: number;
  /** The copies that had caught up then. A further one shows that the member works again. */
  readonly caughtUp: readonly number[];
  readonly hasRecovered: boolean;
}

interface MemberProgress {
  /** By shard, for the copies that should be catching up. */
  readonly copies: ReadonlyMap<number, Wait>;
  readonly obstacle: Wait | undefined;
  readonly failure: Failure | undefined;
}

export interface ProgressHistory {
  readonly atMs: number;
  readonly members: ReadonlyMap<string, MemberProgress>;
}

export const noProgress: ProgressHistory = { atMs: 0, members: new Map() };

/** A longer time between two calls means that this process was paused, and that the reports are old. */
const stepMaxMs = 6_000;
const forgottenMs = 3_600_000;

export function foldProgress(
  history: ProgressHistory,
  candidates: readonly Candidate[],
  current: Assignment | undefined,
  atMs: number,
  policy: PlacementPolicy,
): ProgressHistory {
  const stepMs = Math.min(stepMaxMs, atMs - history.atMs);
  const expected = expectedCopies(candidates, current);
  // If all members have an obstacle, as during an outage of NATS, none of them is the cause.
  const isAnyUsable = candidates.some(({ state, obstacle }) => state === "alive" && obstacle === undefined);
  const members = candidates.map((candidate): [string, MemberProgress] => {
    const { name, state, progress, obstacle } = candidate;
    const before = history.members.get(name);
    const shards = expected.get(name) ?? [];
    const isBlocked = state === "alive" && obstacle !== undefined && isAnyUsable;
    const waits = {
      copies: new Map(shards.map((shard) => [shard, waitOn(before?.copies.get(shard), progress?.get(shard), stepMs)])),
      obstacle: isBlocked ? waitOn(before?.obstacle, undefined, stepMs) : undefined,
    };
    const fault = faultOf(candidate, waits, policy);
    const earlier =
      before?.failure !== undefined && atMs - before.failure.atMs < forgottenMs ? before.failure : undefined;
    if (fault === undefined) return [name, { ...waits, failure: earlier && withRecovery(earlier, candidate) }];
    const count = (earlier?.count ?? 0) + Number(earlier?.atMs !== history.atMs);
    return [
      name,
      { ...waits, failure: { fault, atMs, count, caughtUp: candidate.caughtUp ?? [], hasRecovered: false } },
    ];
  });
  return { atMs, members: new Map(members) };
}

/** Adds `fault` to a member that has failed lately, and `isOnTrial` from then until a copy catches up there. */
export function withFailure(history: ProgressHistory, candidate: Candidate, policy: PlacementPolicy): Candidate {
  const failure = history.members.get(candidate.name)?.failure;
  if (failure === undefined || failure.hasRecovered) return candidate;
  const { fault, atMs, count } = failure;
  const backOffMs = Math.min(policy.backOffMaxMs, policy.backOffMs * 2 ** (count - 1));
  const known = { ...candidate, caughtUp: candidate.caughtUp ?? [] };
  if (history.atMs - atMs >= backOffMs) return { ...known, isOnTrial: true };
  // A member that can be reached again keeps the copies that have caught up.
  return { ...known, fault: fault.kind === "member-unreachable" && candidate.obstacle === undefined ? stalled : fault };
}

const stalled: MemberFault = { kind: "copy-stalled" };

/** By member that is alive, the shards with which it should be catching up. */
function expectedCopies(candidates: readonly Candidate[], current: Assignment | undefined): Map<string, number[]> {
  const expected = new Map<string, number[]>();
  if (current === undefined) return expected;
  const alive = new Map(candidates.filter(({ state }) => state === "alive").map((one) => [one.name, one]));
  for (const shard of current.holders.keys())
    for (const { name } of holdersOf(current, shard)) {
      const holder = alive.get(name);
      if (holder === undefined || holder.isHidden || holder.caughtUp?.includes(shard)) continue;
      if (candidates.some(({ caughtUp }) => caughtUp?.includes(shard)))
        expected.set(name, [...(expected.get(name) ?? []), shard]);
    }
  return expected;
}

/** A missing report is no change. Otherwise a tracker that answers now and then would seem to make progress. */
function waitOn(before: Wait | undefined, mark: string | undefined, stepMs: number): Wait {
  if (before === undefined || (mark !== undefined && mark !== before.mark)) return { mark, waitedMs: 0 };
  return { mark: before.mark, waitedMs: before.waitedMs + stepMs };
}

function faultOf(
  { obstacle: text = "" }: Candidate,
  { copies, obstacle }: Omit<MemberProgress, "failure">,
  { stallMs, handoffMaxMs }: PlacementPolicy,
): MemberFault | undefined {
  if (obstacle !== undefined && obstacle.waitedMs >= stallMs) return { kind: "member-unreachable", obstacle: text };
  const isStalled = ({ mark, waitedMs }: Wait): boolean =>
    waitedMs >= (mark === unknownProgress ? handoffMaxMs : stallMs);
  return [...copies.values()].some(isStalled) ? stalled : undefined;
}

function withRecovery(failure: Failure, { caughtUp = [] }: Candidate): Failure {
  return caughtUp.some((shard) => !failure.caughtUp.includes(shard)) ? { ...failure, hasRecovered: true } : failure;
}
