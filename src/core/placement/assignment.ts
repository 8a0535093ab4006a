/** The assignment of shards to trackers in one epoch. next-assignment.ts computes the next one. */

import type { LayoutMap } from "../flow/layout.ts";

export interface TrackerMember {
  readonly name: string;
  /** host:port or unix:PATH */
  readonly endpoint: string;
}

export interface ShardHolders {
  readonly primary: TrackerMember;
  /** Absent if the shard has only one copy. It is never the same tracker as the primary. */
  readonly standby?: TrackerMember;
  /** An operator has chosen the primary. It stays until the shard is moved again or unpinned. */
  readonly pinned?: true;
}

export interface Assignment {
  readonly epoch: bigint;
  /** Indexed by shard. */
  readonly holders: readonly ShardHolders[];
  /** Layouts of the addresses that have, or had, more than one bucket. Absent if there are none. */
  readonly layouts?: LayoutMap;
  /** By member, oldest first. Only for display. */
  readonly lastMoves?: ReadonlyMap<string, LastMove>;
}

/** The last move of a shard from or to a member. */
export interface LastMove {
  /** Milliseconds since the Unix epoch. */
  readonly atMs: number;
  /** Names the shard, both members and the reason. */
  readonly text: string;
}

export function holdersOf(assignment: Assignment, shard: number): readonly TrackerMember[] {
  const holders = assignment.holders[shard];
  if (holders === undefined) return [];
  return holders.standby === undefined ? [holders.primary] : [holders.primary, holders.standby];
}

export function shardsOf(assignment: Assignment, tracker: string): number[] {
  return assignment.holders.flatMap((_, shard) =>
    holdersOf(assignment, shard).some((holder) => holder.name === tracker) ? [shard] : [],
  );
}
