/** Interface for requests to other trackers. src/cluster/rpc/client/tracker-peers.ts implements it. */
import type { ReplicaPhase } from "./replica-phase.ts";

export interface PeerReplica {
  readonly phase: ReplicaPhase;
  /** Number of messages not yet applied; undefined if unknown. */
  readonly lag: number | undefined;
  readonly flows: number;
  readonly complete: boolean;
  /** Stream sequence up to which messages are applied and stored. */
  readonly applied: bigint;
}

export interface PeerReport {
  readonly name: string;
  readonly endpoint: string;
  /** 0 if the tracker does not know an epoch yet. */
  readonly epoch: bigint;
  /** By shard. */
  readonly replicas: ReadonlyMap<number, PeerReplica>;
  /** Grows while the tracker receives shards from others. Absent up to version 0.6.0. */
  readonly transferSteps?: bigint;
}

/** A row of another tracker's database, exactly as stored. */
export interface ShardRow {
  readonly key: Buffer;
  readonly value: Buffer;
}

export interface Peers {
  /**
   * Asks a tracker about its copies of the given shards, or of all shards if none are given. Returns undefined if the
   * tracker does not answer. Throws the abort reason.
   */
  report(
    endpoint: string,
    shards: readonly number[],
    signal: AbortSignal,
    deadlineMs?: number,
  ): Promise<PeerReport | undefined>;
  /** Returns all rows of a shard as of one position, in batches. Throws if the transfer is incomplete. */
  rows(endpoint: string, shard: number, signal: AbortSignal): AsyncIterable<readonly ShardRow[]>;
}
