/** What callers ask of the coordinators. Addresses are text where a program passes them, and typed once they are validated. */

import type { IpAddress } from "../flow/address.ts";
import type { Port } from "../flow/port.ts";
import type { Check } from "./check.ts";
import type { RemapPolicy } from "./policy.ts";

export interface RemapRequest {
  /** Public address. */
  readonly address: string;
  /** Name of the instance that receives it. */
  readonly target: string;
  /** The coordinator replaces omitted fields by its defaults. */
  readonly policy?: Partial<RemapPolicy>;
}

export interface CreateRemapRequest extends RemapRequest {
  /** A request with the key of an earlier one returns the remap of that one. Default: a random key. */
  readonly idempotencyKey?: string;
}

/** Remaps that start together or not at all. */
export interface CreateRemapsRequest {
  /** Each of another address. */
  readonly remaps: readonly RemapRequest[];
  /** A request with the key of an earlier one returns the remaps of that one. Default: a random key. */
  readonly idempotencyKey?: string;
}

/** The idempotency key of one of the remaps of a {@link CreateRemapsRequest}. */
export function keyInGroup(idempotencyKey: string, index: number): string {
  return index === 0 ? idempotencyKey : `${idempotencyKey}.${index}`;
}

export interface RemapFilter {
  readonly address?: string;
  readonly openOnly?: boolean;
  /** Maximum number of remaps. Default: 1000. With a higher one, the cluster also reads its history. */
  readonly limit?: number;
}

export interface FlowFilter {
  readonly address: string;
  readonly owner?: string;
  readonly peer?: string;
  /** Maximum number of flows. Default: no limit. */
  readonly limit?: number;
}

/** A {@link RemapRequest} that was validated and completed by defaults. */
export interface MoveRequest {
  readonly address: IpAddress;
  readonly target: string;
  readonly policy: RemapPolicy;
}

export interface PageQuery {
  /** 0: everything at once. */
  readonly pageSize: number;
  /** {@link Page.nextPageToken} of the previous page; empty: the first page. */
  readonly pageToken: string;
}

export interface Page<T> {
  readonly items: readonly T[];
  /** Empty: this is the last page. */
  readonly nextPageToken: string;
}

export interface AddressQuery extends PageQuery {
  /** Empty: addresses of all instances. */
  readonly instance: string;
}

export interface RemapQuery extends PageQuery {
  readonly address: IpAddress | undefined;
  readonly openOnly: boolean;
}

export type ShardMove =
  | { readonly kind: "move"; readonly shard: number; readonly to: string }
  | { readonly kind: "unpin"; readonly shard: number };

/** Flows that match all fields that are present. */
export interface FlowSelection {
  /** A prefix in its canonical form. */
  readonly client?: string;
  readonly ports?: readonly Port[];
}

export type RemapOrder =
  | { readonly kind: "cut" | "release" }
  /** `cut`: the remap back resets the target's connections. */
  | { readonly kind: "abort"; readonly cut?: true }
  | ({ readonly kind: "cut-some" } & FlowSelection)
  | { readonly kind: "share"; readonly percent: number; readonly rampMs?: number }
  /** Milliseconds from now; absent: no deadline. With `cuts`, what is absent stays, unless `replaces` is set. */
  | {
      readonly kind: "deadline";
      readonly deadlineMs?: number;
      readonly cuts?: Partial<Pick<RemapPolicy, "onDeadline" | "cutOverMs" | "closeIdleMs">>;
      readonly replaces?: boolean;
    };

export interface AddressRequest {
  readonly address: IpAddress;
  readonly instance: string;
  readonly private?: IpAddress;
  /** Name of the edge. Absent: the gateways. */
  readonly edge?: string;
  /** The network checks source addresses. */
  readonly tunnel?: true;
}

/** An absent field stays as it is. An empty one is removed. */
export interface AddressUpdate {
  /** Addresses with the same group move together. */
  readonly group?: string;
  /** Instances to which the address moves when its holder fails, in order of preference. */
  readonly standbys?: readonly string[];
  /**
   * The standbys are the instances whose names begin with this text, also those that join later. The cluster keeps `standbys`
   * up to date. An update with `standbys` removes the prefix, and one with an empty prefix keeps the present names.
   */
  readonly standbyPrefix?: string;
  /** The holder fails if one of them does, and a standby is healthy if all pass there. */
  readonly checks?: readonly Check[];
  /** What a failover does with the holder's connections. Default: `follow`. */
  readonly onFailover?: "follow" | "cut";
}

export const standbysMax = 8;
