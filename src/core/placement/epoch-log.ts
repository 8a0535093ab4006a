/**
 * The epochs of a cluster: immutable, numbered assignments. The epoch with the highest number is valid. If several
 * processes create the same number at once, one of them succeeds and the others adopt its epoch.
 */
import type { Assignment } from "./assignment.ts";

export interface EpochLog {
  /** The newest known epoch; undefined if there is none yet. */
  readonly current: Assignment | undefined;
  /**
   * Stores `next`. Returns "taken" if another process has already created an epoch with its number. In both cases,
   * {@link current} is that epoch or a newer one afterwards. Numbers of unreadable records are skipped: `next` gets the
   * first number after them. Waits while the store is unreachable, and throws the abort reason.
   */
  create(next: Assignment, signal: AbortSignal): Promise<"created" | "taken">;
  /**
   * Returns the newest known epoch, then every newer one. If several arrive together, only the last one is returned.
   * Throws the abort reason.
   */
  changes(signal: AbortSignal): AsyncGenerator<Assignment>;
}

/** Also remembers earlier epochs, because their holders may still have a copy of a shard. */
export interface EpochHistory extends EpochLog {
  /** Newest first, at most {@link earlierEpochsMax}. */
  readonly earlier: readonly Assignment[];
}

export const earlierEpochsMax = 8;
