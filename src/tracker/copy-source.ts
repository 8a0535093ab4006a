/**
 * Chooses the tracker from which a new copy takes over a shard, and whether to transfer the shard or build it from the
 * stream. Pure.
 */
import { type Assignment, holdersOf, type TrackerMember } from "../core/placement/assignment.ts";
import type { PeerReplica } from "../core/placement/peers.ts";
import { isCaughtUp } from "../core/placement/replica-phase.ts";

/** Trackers that may have a copy of the shard: the current holders, then those of earlier epochs, newest first. */
export function candidatesFor(
  shard: number,
  self: string,
  current: Assignment,
  earlier: readonly Assignment[],
): readonly TrackerMember[] {
  const found = new Map<string, TrackerMember>();
  for (const assignment of [current, ...earlier])
    for (const holder of holdersOf(assignment, shard))
      if (holder.name !== self && !found.has(holder.name) && found.size < candidatesMax) found.set(holder.name, holder);
  return [...found.values()];
}

const candidatesMax = 8;

export interface Asked {
  readonly tracker: TrackerMember;
  /** "silent": the tracker did not answer. "none": it has no copy of the shard. */
  readonly replica: PeerReplica | "silent" | "none";
  /** The tracker held the shard in an earlier epoch, so it should have a copy. */
  readonly former: boolean;
}

export type CopySourceChoice =
  | { readonly kind: "found"; readonly tracker: TrackerMember }
  /** A tracker should have a copy, and may soon be able to provide it. */
  | { readonly kind: "wait" }
  | { readonly kind: "nobody" };

/**
 * Chooses among the trackers that answer for the shard: complete copies first, then those that follow the stream, then the one
 * with the highest position.
 */
export function chooseCopySource(asked: readonly Asked[]): CopySourceChoice {
  const able = asked.flatMap(({ tracker, replica }) =>
    typeof replica === "object" && canProvide(replica) ? [{ tracker, replica }] : [],
  );
  able.sort(
    (a, b) =>
      Number(b.replica.complete) - Number(a.replica.complete) ||
      Number(b.replica.lag !== undefined) - Number(a.replica.lag !== undefined) ||
      (a.replica.applied < b.replica.applied ? 1 : -1),
  );
  const [best] = able;
  if (best !== undefined) return { kind: "found", tracker: best.tracker };
  const isExpected = asked.some(({ replica, former }) =>
    typeof replica === "object"
      ? replica.phase === "tailing" && (replica.flows > 0 || former)
      : replica === "silent" && former,
  );
  return isExpected ? { kind: "wait" } : { kind: "nobody" };
}

function canProvide({ phase }: PeerReplica): boolean {
  return phase === "serving" || phase === "leaving";
}

/** The tracker that should answer in place of a copy that makes no progress at this position. */
export function chooseSubstitute(
  asked: readonly { readonly tracker: TrackerMember; readonly replica: PeerReplica | undefined }[],
  position: bigint,
): TrackerMember | undefined {
  const isAhead = (replica: PeerReplica): boolean =>
    canProvide(replica) && isCaughtUp({ ...replica, taken: false }) && replica.applied > position;
  return asked.find(({ replica }) => replica !== undefined && isAhead(replica))?.tracker;
}

/** Replaying a stream of at most this many messages is faster than a transfer. */
export const replayMessagesMax = 5_000n;

/** True if the stream still holds every message ever published, and these are few. */
export function isReplayCheaper(range: { readonly first: bigint; readonly last: bigint }): boolean {
  return range.first <= 1n && range.last <= replayMessagesMax;
}
