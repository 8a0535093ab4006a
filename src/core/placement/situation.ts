/** The complete input for computing the next assignment. The same input always gives the same result. */
import type { Assignment } from "./assignment.ts";
import type { Candidate } from "./candidate.ts";
import { type LoadHistory, noLoads } from "./load-history.ts";
import { defaultPolicy, type PlacementPolicy } from "./policy.ts";

/** What one epoch took from a member that its shards had overloaded. */
export interface Relief {
  readonly member: string;
  readonly atMs: number;
  /** The shards whose primary it was. */
  readonly primaries: readonly number[];
}

export interface Situation {
  readonly shards: number;
  /** In any order. Names are distinct. */
  readonly candidates: readonly Candidate[];
  readonly previous: Assignment | undefined;
  /**
   * By shard, the member to which an operator has pinned the primary. Ignored while that member is offline or draining.
   */
  readonly pins: ReadonlyMap<number, string>;
  readonly loads: LoadHistory;
  /** Time of a monotonic clock. */
  readonly nowMs: number;
  /** When the previous epoch was received. Absent if unknown, which counts as long ago. */
  readonly epochAtMs?: number;
  /** By shard, when its holders last changed. Absent: long ago. */
  readonly movedAtMs: ReadonlyMap<number, number>;
  /** By shard and holder, since when it has held the shard. Absent: long ago. */
  readonly heldSinceMs: ReadonlyMap<number, ReadonlyMap<string, number>>;
  /** By shard, the member that last lost its copy. */
  readonly formerHolders: ReadonlyMap<number, { readonly name: string; readonly untilMs: number }>;
  /** Those of the last hour, and older ones that moved a primary to a member that is overloaded now. */
  readonly reliefs: readonly Relief[];
  readonly policy: PlacementPolicy;
}

/** Input for a new cluster, without its members and shards. */
export const nothingKnown: Omit<Situation, "shards" | "candidates"> = {
  previous: undefined,
  pins: new Map(),
  loads: noLoads,
  nowMs: 0,
  movedAtMs: new Map(),
  heldSinceMs: new Map(),
  formerHolders: new Map(),
  reliefs: [],
  policy: defaultPolicy,
};
