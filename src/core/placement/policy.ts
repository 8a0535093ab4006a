/** Limits and intervals of shard placement. */

export interface PlacementPolicy {
  /** Allowed deviation of a member from its fair share: the ε of consistent hashing with bounded loads. */
  readonly slack: number;
  /** Maximum number of copies that are being made at a time. */
  readonly handoffsMax: number;
  /**
   * Maximum number of primaries that swap roles with their standbys in one epoch. A swap sends clients to another
   * member, but copies nothing.
   */
  readonly swapsMax: number;
  /** Minimum time from one epoch to the next one that contains no necessary move. */
  readonly moveIntervalMs: number;
  /**
   * Minimum time between two epochs that relieve a member of its shards' load, because the load must first show the effect
   * of the last one. It doubles for each further recent relief of that member: if they do not help, the shards that they move are not
   * the cause.
   */
  readonly overloadIntervalMs: number;
  /**
   * For this long after a member gets a copy, its reports about the shard are ignored, because they may refer to an
   * earlier copy. A report that names the newest epoch counts at once.
   */
  readonly toldMs: number;
  /** Time after which a copy counts as caught up if its holder does not report this. */
  readonly handoffMs: number;
  /** A copy that has not caught up after this time no longer delays others. */
  readonly handoffMaxMs: number;
  /**
   * A member has failed if a copy makes no progress there for this long, or if others can't reach it for this long. It is
   * shorter than `handoffMs`, so that the copy of a tracker that never answers does not count as caught up.
   */
  readonly stallMs: number;
  /** For this long after a failure, a member gets no copies. The time doubles with each further one, up to the maximum. */
  readonly backOffMs: number;
  readonly backOffMaxMs: number;
  /** Minimum time after a move before a shard is copied again because of the load of shards. */
  readonly restMs: number;
  /** How long a member must be overloaded before it is relieved. */
  readonly overloadedMs: number;
  /**
   * How long a member must not have been overloaded before it gets more shards. Shards are handed over quickly and
   * taken back slowly.
   */
  readonly calmMs: number;
}

export const defaultPolicy: PlacementPolicy = {
  slack: 0.25,
  handoffsMax: 4,
  swapsMax: 4,
  moveIntervalMs: 10_000,
  overloadIntervalMs: 60_000,
  toldMs: 10_000,
  handoffMs: 30_000,
  handoffMaxMs: 600_000,
  stallMs: 20_000,
  backOffMs: 60_000,
  backOffMaxMs: 480_000,
  restMs: 120_000,
  overloadedMs: 10_000,
  calmMs: 600_000,
};
