/** Requests to trackers and their answers, as clients see them. */
import type { AddressConnections } from "../../../core/api/cluster-change.ts";
import type { IpAddress } from "../../../core/flow/address.ts";
import type { Flow } from "../../../core/flow/flow.ts";
import type { ShardPosition } from "../../../core/node/state.ts";

/** The reason for "unknown" if a flow is not found while flows of its address move. */
export const movingReason = "the flows of its address are moving to other buckets";

/** Attempts at a request if the layout of its address changes meanwhile. */
export const layoutAttemptsMax = 4;

export interface CallOptions {
  readonly signal?: AbortSignal;
  readonly deadlineMs?: number;
}

export interface ListOptions extends CallOptions {
  /** How long trackers that can't be reached are tried. Default: until the deadline. */
  readonly reachWithinMs?: number;
  /** Called with the reason if the table that answers may be out of date. */
  readonly onBehind?: (reason: string) => void;
}

export interface ListQuery {
  readonly address: IpAddress;
  readonly owner?: string;
  readonly peer?: IpAddress;
  /** Absent: all flows. */
  readonly limit?: number;
  readonly atLeast?: readonly ShardPosition[];
}

export interface WatchQuery {
  readonly address: IpAddress;
  readonly owner?: string;
  readonly atLeast?: readonly ShardPosition[];
}

export interface CountQuery {
  readonly address?: IpAddress;
  /** Without an address, only these shards are counted. Without either, all are. */
  readonly shards?: readonly number[];
  readonly atLeast?: readonly ShardPosition[];
}

export type WatchEvent =
  /** `first`: a new snapshot begins, which replaces all earlier events. `complete`: this is its last part. */
  | {
      readonly kind: "snapshot";
      readonly flows: Flow[];
      readonly first: boolean;
      readonly complete: boolean;
      /** Positions in the event stream at which the snapshot was read. */
      readonly positions: readonly ShardPosition[];
    }
  /** Changes in order. A flow with the state "closed" has ended. */
  | { readonly kind: "changes"; readonly flows: Flow[]; readonly positions: readonly ShardPosition[] };

export interface FlowCounts {
  readonly counts: readonly {
    readonly address: IpAddress;
    readonly owner: string;
    /** Open, half-open and closing flows. */
    readonly flows: number;
    readonly halfOpen: number;
  }[];
  readonly positions: readonly ShardPosition[];
  /** False: a shard is being rebuilt, so that counts may be too low, or flows are moving to other shards. */
  readonly complete: boolean;
}

/** See ShardCounts in tracker.proto. */
export interface ChangedCounts {
  readonly cursor: string;
  readonly whole: boolean;
  readonly addresses: readonly AddressConnections[];
}

export interface ShardCounts extends ChangedCounts {
  readonly shard: number;
}

export interface CountsByShard extends Pick<FlowCounts, "complete"> {
  readonly shards: readonly ShardCounts[];
}

export type BarrierOutcome =
  | { readonly reached: true }
  /** `behind`: the shards that had not reached their positions in time. */
  | { readonly reached: false; readonly behind: readonly number[] };
