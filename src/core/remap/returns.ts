/** When a failure moves an address back, and how the remap back names that failure (SPEC R29, R32). */
import { isFailing } from "../api/check.ts";
import { checkIn, requesterFor } from "../api/released-phrases.ts";
import type { RemapRecord, RemapState } from "./record.ts";
import { stallOf } from "./stall-watch.ts";

export interface ReturnReason {
  /** Who requests the remap back. */
  readonly by: string;
  readonly message: string;
}

/** It is stored and compared, so it must keep its spelling. */
const stallRequester = "stall at the flip";

/** Why the address must return to the source now; undefined if it need not. */
export function reasonToReturn(state: RemapState): ReturnReason | undefined {
  const { record, live } = state;
  const { policy, phase } = record;
  const isOpen = phase.kind === "draining" || (phase.kind === "finalizing" && phase.offline !== true);
  if (!isOpen) return undefined;
  const isAsked = policy.onFailure === "return";
  const failed = live.checks?.find((result) =>
    isAsked ? isFailing(result) : result.overdue && returnsIfOverdue(record),
  );
  if (failed !== undefined) return { by: requesterFor(failed.check), message: failed.message };
  const stall = isAsked ? stallOf(state) : undefined;
  // A server that has stopped reading at the source would serve new clients no better.
  const mends = stall !== undefined && live.stallsSinceFlip === true && stall.place !== "behind-source";
  return mends ? { by: stallRequester, message: stall.message } : undefined;
}

/** The source of a failover or of a return has failed itself. */
export function returnsIfOverdue(record: RemapRecord): boolean {
  return record.failover === undefined && failureBehind(record) === undefined;
}

/** The failure that has started this remap back; undefined if none has. */
export function failureBehind({ requestedBy, source }: RemapRecord): string | undefined {
  if (requestedBy === stallRequester) return `the old connections stalled at the switch to ${source}`;
  const check = checkIn(requestedBy);
  return check === undefined ? undefined : `the check ${check} failed at ${source}`;
}
