/** Domain types of the messages in the event stream. proto/baton/v1/flow.proto documents their meaning. */

import type { IpAddress } from "./address.ts";
import type { FlowRow } from "./flow.ts";
import type { AddressPlace } from "./layout.ts";

/** `Rows` is the in-memory form of a message's rows. */
export interface FlowEventBatch<Rows = readonly FlowRow[]> {
  /** Name of the sending instance; empty for a coordinator. */
  readonly instance: string;
  /** Identifies one run of the sending agent: 32 hexadecimal digits; empty for a coordinator. */
  readonly boot: string;
  readonly shard: number;
  /** Numbers the messages per (instance, boot, shard), from 1 without gaps; 0 for a coordinator. */
  readonly sequence: bigint;
  readonly body: FlowEvent<Rows>;
}

export type FlowEvent<Rows = readonly FlowRow[]> =
  | { readonly kind: "changes"; readonly rows: Rows; readonly coalesced: readonly Coalesced[] }
  /**
   * The snapshot replaces the sender's flows of `addresses`, or all of its flows in the shard if `addresses` is empty.
   * `places` states which flows of these addresses belong to the shard.
   */
  | {
      readonly kind: "snapshot-begin";
      readonly snapshot: bigint;
      readonly addresses: readonly IpAddress[];
      readonly places: readonly AddressPlace[];
    }
  | { readonly kind: "snapshot-page"; readonly snapshot: bigint; readonly rows: Rows }
  | { readonly kind: "snapshot-end"; readonly snapshot: bigint; readonly flows: number }
  | { readonly kind: "barrier"; readonly id: string }
  | { readonly kind: "tick" }
  | { readonly kind: "digest"; readonly flows: number; readonly keyXor: bigint }
  /**
   * States which flows of these addresses belong to the shard from now on. `released` means that the sender has
   * published every flow to the shard where it belongs, so this shard can drop the sender's other flows.
   */
  | { readonly kind: "places"; readonly places: readonly AddressPlace[]; readonly released: boolean }
  /** Lists whose flows the sender forwards in this shard. Replaces the sender's previous list. */
  | { readonly kind: "forwarding"; readonly forwards: readonly Forward[] }
  | {
      readonly kind: "address-owned";
      readonly address: IpAddress;
      readonly instance: string;
      readonly generation: bigint;
    }
  | { readonly kind: "instance-gone"; readonly instance: string };

/** Counts the flows of an address that opened and closed within one flush window. */
export interface Coalesced {
  readonly address: IpAddress;
  readonly flows: number;
}

/** The sender forwards all flows of this owner at this address. */
export interface Forward {
  readonly address: IpAddress;
  readonly owner: string;
}

export const flowStreamName = "BATON_FLOWS";
export const flowSubjects = "baton.flows.*";

export function flowSubject(shard: number): string {
  return `baton.flows.${shard}`;
}

/** Subject on which trackers ask an instance for a new snapshot. */
export function resyncSubject(instance: string): string {
  return `baton.resync.${instance}`;
}

/**
 * Subject on which a tracker asks every instance for a snapshot, because it has lost a shard and does not know which
 * instances had flows there.
 */
export const resyncAllSubject = "baton.resync-all";

/** Maximum number of shards in a cluster. */
export const shardsMax = 4_096;
/** Maximum number of rows in a message. 16,384 rows take half a megabyte. */
export const rowsPerMessageMax = 16_384;
/** Maximum number of public addresses in a message. */
export const addressesPerMessageMax = 4_096;
