/** Exit codes of the `baton` command. */
import type { ErrorCode } from "../../src/core/api/error.ts";

export const exitCodes = {
  done: 0,
  failed: 1,
  wrongUsage: 2,
  /** The cluster's state does not allow the request, and nothing was changed. */
  refused: 3,
  unreachable: 4,
  /** Ctrl-C stopped the command. A remap that it watched continues. */
  interrupted: 130,
  /** The reader of the output has gone. A shell reports this code for SIGPIPE. */
  closedPipe: 141,
} as const;

export type ExitCode = (typeof exitCodes)[keyof typeof exitCodes];

const { failed, wrongUsage, refused, unreachable } = exitCodes;

export const exitCodeOf: Record<ErrorCode, ExitCode> = {
  INVALID_ARGUMENT: wrongUsage,
  UNKNOWN_ADDRESS: refused,
  UNKNOWN_INSTANCE: refused,
  UNKNOWN_GATEWAY: refused,
  UNKNOWN_REMAP: refused,
  UNKNOWN_PRIVATE: refused,
  ADDRESS_EXISTS: refused,
  ADDRESS_BUSY: refused,
  PRIVATE_IN_USE: refused,
  NO_FREE_PRIVATE: refused,
  SOURCE_IS_TARGET: refused,
  INSTANCE_DOWN: refused,
  GATEWAY_DOWN: refused,
  REMAP_IN_PROGRESS: refused,
  MTU_TOO_SMALL: refused,
  CHANNEL_UNPROVEN: refused,
  CHANNEL_UNAVAILABLE: refused,
  WRONG_PHASE: refused,
  NODE_HELD_BACK: refused,
  NO_OFFLINE_HOOK: refused,
  UNSUPPORTED: refused,
  LIMIT_EXCEEDED: refused,
  UNKNOWN_MEMBER: refused,
  NOTHING_TO_MOVE: refused,
  SHARD_BEHIND: refused,
  ACCESS_DENIED: refused,
  ABORTED_BY_OPERATOR: failed,
  NODE_TIMEOUT: failed,
  NODE_FAILED: failed,
  TRACKER_BEHIND: failed,
  STORE_UNAVAILABLE: failed,
  UNREACHABLE: exitCodes.unreachable,
  INTERNAL: failed,
  NOT_LEADER: unreachable,
  SHARD_MOVED: unreachable,
  LAYOUT_CHANGED: unreachable,
};
