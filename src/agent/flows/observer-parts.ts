/** What the flow observer works with. */

import type { GapCause } from "../../core/api/connection-events.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { Forward } from "../../core/flow/events.ts";
import type { Flow, FlowKey } from "../../core/flow/flow.ts";
import type { Layout } from "../../core/flow/layout.ts";
import type { Layouts } from "../../core/flow/layouts.ts";
import type { FlowChange } from "../../core/flow/sequencer.ts";
import type { AgentState, ShardPosition } from "../../core/node/state.ts";
import type { MarkLayout } from "../../host/dataplane/nft/mark.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import type { ConnectionLog } from "../connections/connection-log.ts";
import type { DatagramCounts } from "../connections/datagram-counts.ts";
import type { TrafficCounts } from "../connections/traffic-counts.ts";
import type { VisitSent } from "./kept-datagrams.ts";
import type { ListedFlows, Listings, Lookups } from "./listings.ts";

/** Publishes connection events. */
export interface ConnectionSink {
  readonly log: ConnectionLog;
  readonly traffic: Pick<TrafficCounts, "onHandshake" | "onRemoved" | "isCounted">;
  readonly datagrams: Pick<DatagramCounts, "onRemoved">;
  watch(state: AgentState): void;
  /** False while the agent takes no events of the kernel. */
  readonly hasEvents: boolean;
  miss(cause: GapCause): void;
  /** Reads the events that the kernel has queued. */
  readEvents(): Promise<unknown>;
}

/** Publishes flows. An iterable of flows is read while it is sent, and changes may be published meanwhile. */
export interface FlowSink {
  change(change: FlowChange): unknown;
  /** Once this resolves, changes of the address go to the shards of this layout. */
  adopt(address: IpAddress, layout: Layout): Promise<void>;
  snapshot(address: IpAddress, flows: Iterable<Flow>): Promise<readonly ShardPosition[]>;
  snapshotShard(shard: number, flows: Iterable<Flow>): Promise<readonly ShardPosition[]>;
  barrier(id: string, address: IpAddress): Promise<readonly ShardPosition[]>;
  forwards(shard: number, forwards: readonly Forward[]): void;
  /** Regularly publishes to these shards, so that their positions advance and their content is compared. */
  speakFor(shards: ReadonlySet<number>): void;
}

export interface ObserverParts {
  readonly instance: string;
  readonly shards: number;
  /** Replaces the capacity of the flow table. */
  readonly flowsMax?: number;
  /** Marks by which connections are recognised that this instance has opened since an address moved away. */
  readonly marks?: MarkLayout | undefined;
  /** Bucket layouts, updated from this instance's states and shared with the sink. */
  readonly layouts: Layouts;
  readonly listings: Pick<Listings, "walk">;
  readonly lookups: Lookups;
  /** {@link FlowObserver.pollListed} publishes their changes. */
  readonly listed?: ListedFlows | undefined;
  readonly visitSent?: VisitSent;
  readonly sink: FlowSink;
  /** Gets each TCP connection of a client that has ended in order. */
  readonly onClientEnded?: (key: FlowKey) => void;
  readonly connections?: ConnectionSink;
  readonly clock: Clock;
  readonly log: Logger;
}
