/**
 * The phases of a tracker's copy of a shard. Pure. The transition table covers every event in every phase.
 *
 *   joining   has no data: looks for a copy to take over, or waits for its turn
 *   tailing   has data and follows the stream, but has not caught up since it got the data or restarted
 *   serving   has caught up
 *   leaving   no longer assigned by the newest epoch; answers until all assigned trackers are serving
 *   gone      no longer answers; its data is being deleted
 */

export const replicaPhases = ["joining", "tailing", "serving", "leaving", "gone"] as const;
export type ReplicaPhase = (typeof replicaPhases)[number];

export type ReplicaEvent =
  /** The newest epoch assigns the shard to this tracker. */
  | "named"
  | "unnamed"
  /** Data is available: copied, read from the disk, or empty and to be built from the stream. */
  | "filled"
  /** Few enough messages are left to apply that answers are up to date. */
  | "caught-up"
  /** All trackers that the newest epoch assigns are serving. */
  | "relieved"
  /** The data on the disk was lost. */
  | "emptied";

const next: Readonly<Record<ReplicaPhase, Readonly<Record<ReplicaEvent, ReplicaPhase>>>> = {
  joining: {
    named: "joining",
    // An incomplete copy is of no use to other trackers.
    unnamed: "gone",
    filled: "tailing",
    "caught-up": "joining",
    relieved: "joining",
    emptied: "joining",
  },
  tailing: {
    named: "tailing",
    unnamed: "leaving",
    filled: "tailing",
    "caught-up": "serving",
    relieved: "tailing",
    emptied: "joining",
  },
  serving: {
    named: "serving",
    unnamed: "leaving",
    // The copy was read from the disk again, and the stream has advanced meanwhile.
    filled: "tailing",
    "caught-up": "serving",
    relieved: "serving",
    emptied: "joining",
  },
  leaving: {
    // The copy has followed the stream all the time, but only its lag shows whether it has caught up.
    named: "tailing",
    unnamed: "leaving",
    filled: "leaving",
    "caught-up": "leaving",
    relieved: "gone",
    emptied: "gone",
  },
  // A deletion is always completed. If the shard is assigned again, a new copy starts.
  gone: { named: "gone", unnamed: "gone", filled: "gone", "caught-up": "gone", relieved: "gone", emptied: "gone" },
};

export function nextPhase(phase: ReplicaPhase, event: ReplicaEvent): ReplicaPhase {
  return next[phase][event];
}

/**
 * Maximum number of unapplied messages with which a copy counts as caught up. It is a small part of what a shard gets
 * per second.
 */
export const caughtUpLagMax = 64;

/**
 * `taken` means that the data was copied from another tracker, so messages that are missing here are missing there as
 * well.
 */
export function isCaughtUp(copy: {
  readonly lag: number | undefined;
  readonly complete: boolean;
  readonly taken: boolean;
}): boolean {
  return copy.lag !== undefined && copy.lag <= caughtUpLagMax && (copy.complete || copy.taken);
}
