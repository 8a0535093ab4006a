/** Selects the copy that answers a call, and waits until it has reached the requested positions. */

import { type CallContext, Refusal } from "../../cluster/rpc/server/handler.ts";
import { flowsPerPage } from "../../cluster/rpc/tracker-limits.ts";
import type { DetailedError } from "../../core/api/error.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import { isNewerLayout, type Layout, layoutOf, shardsOf } from "../../core/flow/layout.ts";
import type { ShardPosition } from "../../core/node/state.ts";
import { systemClock } from "../../runtime/clock.ts";
import type { ShardReplica } from "../replica.ts";
import type { Tracker } from "../tracker.ts";

/** Longest wait, for calls with a later deadline or none. */
const waitMaxMs = 30_000;
/** Share of the remaining time that may be spent on waiting. The rest is left for sending the answer. */
const waitShare = 0.9;

/** The copy of a shard. Throws a {@link Refusal} if this tracker does not answer for the shard. */
export function replicaFor(tracker: Tracker, shard: number): ShardReplica {
  const replica = tracker.replica(shard);
  if (replica !== undefined) return replica;
  if (shard >= tracker.shards)
    throw new Refusal({
      code: "INVALID_ARGUMENT",
      message: `there is no shard ${shard}: the cluster has ${tracker.shards} shards`,
    });
  throw new Refusal(movedError(tracker, shard));
}

export function movedError(tracker: Tracker, shard: number): DetailedError {
  const { epoch, tracker: other } = tracker.elsewhere(shard);
  if (epoch === undefined) return unknownEpoch;
  const where =
    other === undefined ? "no tracker serves it yet; try again" : `${other.name} at ${other.endpoint} serves it`;
  return {
    code: "SHARD_MOVED",
    message: `this tracker does not serve shard ${shard}: in epoch ${epoch}, ${where}`,
    details: { epoch: String(epoch), ...(other !== undefined && { leader: other.endpoint }) },
  };
}

/** Throws a {@link Refusal} if the caller uses an older layout of the address than this tracker. */
export function checkLayout(tracker: Tracker, address: IpAddress, theirs: Layout): void {
  const known = layoutOf(tracker.assignment?.layouts, address);
  if (isNewerLayout(known, theirs)) throw new Refusal(layoutError(tracker, address));
}

/** Throws a {@link Refusal} if instances have published flows of the address by a newer layout than the caller's. */
export function checkPlace(tracker: Tracker, { table }: ShardReplica, address: IpAddress, theirs: Layout): void {
  if ((table.placeOf(address)?.generation ?? 0) <= theirs.generation) return;
  // Instances may know an epoch that this tracker does not know yet. It comes after this tracker's epoch.
  const isAhead = isAheadOf(tracker, table, address);
  throw new Refusal(layoutError(tracker, address, isAhead ? 1n : 0n));
}

/** True if instances publish the flows of the address by a newer layout than this tracker knows. */
export function isAheadOf({ assignment }: Tracker, table: ShardReplica["table"], address: IpAddress): boolean {
  return (table.placeOf(address)?.generation ?? 0) > layoutOf(assignment?.layouts, address).generation;
}

export function layoutError({ assignment }: Tracker, address: IpAddress, ahead = 0n): DetailedError {
  const epoch = String((assignment?.epoch ?? 0n) + ahead);
  return {
    code: "LAYOUT_CHANGED",
    message: `epoch ${epoch} changes the buckets of ${address}: fetch the assignment again, or call a coordinator`,
    details: { epoch },
  };
}

/** The shard of the address that a request means, by the caller's layout. Throws a {@link Refusal}. */
export function shardAsked(tracker: Tracker, address: IpAddress, layout: Layout, named: number | undefined): number {
  checkLayout(tracker, address, layout);
  const shards = shardsOf(address, layout, tracker.shards);
  const shard = named ?? shards[0] ?? 0;
  if (!shards.includes(shard))
    throw new Refusal({ code: "INVALID_ARGUMENT", message: `of.shard: expected one of ${shards}, found ${shard}` });
  return shard;
}

export const unknownEpoch: DetailedError = {
  code: "STORE_UNAVAILABLE",
  message:
    "this tracker does not know yet which tracker holds which shard: check its connection to NATS, or call another tracker",
};

/**
 * Returns the positions that were not applied and stored in time, including those of shards that this tracker does not
 * serve.
 */
export async function waitForPositions(
  tracker: Tracker,
  positions: readonly ShardPosition[],
  context: CallContext,
): Promise<ShardPosition[]> {
  if (positions.length === 0) return [];
  const stop = waitLimit(context, waitShare);
  const waits = positions.map(async (position) => {
    const reached = await tracker.replica(position.shard)?.reached(position.sequence, stop);
    return reached === true ? [] : [position];
  });
  return (await Promise.all(waits)).flat();
}

/** Aborts when this share of the call's remaining time has passed. */
export function waitLimit({ signal, deadlineMs }: CallContext, share: number): AbortSignal {
  const leftMs = Math.max(0, Math.min(waitMaxMs, (deadlineMs - Date.now()) * share));
  return systemClock.timeout(Math.trunc(leftMs), signal);
}

/** The shard's copy, once it has reached the positions requested for this shard. Throws a {@link Refusal}. */
export async function caughtUp(
  tracker: Tracker,
  shard: number,
  atLeast: readonly ShardPosition[],
  context: CallContext,
): Promise<ShardReplica> {
  const replica = replicaFor(tracker, shard);
  const asked = atLeast.filter((position) => position.shard === shard);
  const behind = await waitForPositions(tracker, asked, context);
  if (behind.length > 0) throw new Refusal(missedError(tracker, behind));
  return replica;
}

/** The error for positions that were not reached. The shard may have moved to another tracker meanwhile. */
export function missedError(tracker: Tracker, missed: readonly ShardPosition[]): DetailedError {
  const moved = missed.find(({ shard }) => tracker.replica(shard) === undefined);
  return moved === undefined ? behindError(missed) : movedError(tracker, moved.shard);
}

function behindError(behind: readonly ShardPosition[]): DetailedError {
  const shards = [...new Set(behind.map(({ shard }) => shard))].join(",");
  return {
    code: "TRACKER_BEHIND",
    message: `these shards have not reached the requested positions: ${shards}; try again, or check the tracker's lag`,
    details: { behind: shards },
  };
}

export interface Page<T> {
  readonly items: readonly T[];
  readonly isLast: boolean;
}

/**
 * Splits items into pages. Without any items there is one empty page. An undefined item means that the source has
 * skipped many items: the current page is then yielded early, so that its reader can pause.
 */
export function* pagesOf<T>(items: Iterable<T | undefined>, size = flowsPerPage): Generator<Page<T>> {
  let page: T[] = [];
  for (const item of items) {
    if (page.length === size || item === undefined) {
      yield { items: page, isLast: false };
      page = [];
    }
    if (item !== undefined) page.push(item);
  }
  yield { items: page, isLast: true };
}
