/** Error codes of refusals and failures. The list is the same as in proto/baton/v1/remap.proto. */
import type { Cause } from "./cause.ts";

export const errorCodes = [
  "INVALID_ARGUMENT",
  "UNKNOWN_ADDRESS",
  "UNKNOWN_INSTANCE",
  "UNKNOWN_GATEWAY",
  "UNKNOWN_REMAP",
  "ADDRESS_EXISTS",
  "ADDRESS_BUSY",
  "PRIVATE_IN_USE",
  "UNKNOWN_PRIVATE",
  "NO_FREE_PRIVATE",
  "SOURCE_IS_TARGET",
  "INSTANCE_DOWN",
  "GATEWAY_DOWN",
  "REMAP_IN_PROGRESS",
  "MTU_TOO_SMALL",
  "CHANNEL_UNPROVEN",
  "CHANNEL_UNAVAILABLE",
  "NODE_TIMEOUT",
  "NODE_FAILED",
  "NODE_HELD_BACK",
  "TRACKER_BEHIND",
  "WRONG_PHASE",
  "NOT_LEADER",
  "STORE_UNAVAILABLE",
  "UNSUPPORTED",
  "ABORTED_BY_OPERATOR",
  "INTERNAL",
  "LIMIT_EXCEEDED",
  "NO_OFFLINE_HOOK",
  "SHARD_MOVED",
  "UNKNOWN_MEMBER",
  "NOTHING_TO_MOVE",
  "SHARD_BEHIND",
  "LAYOUT_CHANGED",
  "ACCESS_DENIED",
  "UNREACHABLE",
] as const;

export type ErrorCode = (typeof errorCodes)[number];

/**
 * An expected refusal or failure. It is returned as a value, not thrown. `message` states the cause and the next step.
 */
export interface BatonError {
  readonly code: ErrorCode;
  readonly message: string;
}

export type ErrorDetails = Readonly<Record<string, string>>;

/**
 * A BatonError with details for the caller. NOT_LEADER and SHARD_MOVED have `leader`, the endpoint to ask instead, if
 * it is known. SHARD_MOVED and LAYOUT_CHANGED have `epoch`; a caller that knows only an older epoch has to fetch the
 * assignment.
 */
export interface DetailedError extends BatonError {
  readonly details?: ErrorDetails;
  /** Tells refusals with the same code apart. The store keeps only code and message. */
  readonly cause?: Cause;
}
