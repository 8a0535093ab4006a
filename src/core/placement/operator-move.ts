/** Computes the next epoch when an operator moves or unpins a shard. Pure. */
import { type Assignment, holdersOf, type ShardHolders, type TrackerMember } from "./assignment.ts";

export type Moved =
  | { readonly ok: true; readonly next: Assignment }
  /** `reason` is a sentence for the operator. */
  | { readonly ok: false; readonly reason: string };

/**
 * Makes `to` the primary and pins it. The standby stays. If `to` is the standby, the two swap roles. A shard with one
 * copy keeps one copy.
 */
export function moveShard(current: Assignment, shard: number, to: TrackerMember): Moved {
  const holders = current.holders[shard];
  if (holders === undefined) return { ok: false, reason: noSuchShard(current, shard) };
  if (holders.primary.name === to.name)
    return { ok: false, reason: `${to.name} is already the primary of shard ${shard}` };
  const standby = holders.standby?.name === to.name ? holders.primary : holders.standby;
  return changed(current, shard, { primary: to, ...(standby !== undefined && { standby }), pinned: true });
}

export function unpinShard(current: Assignment, shard: number): Moved {
  const holders = current.holders[shard];
  if (holders === undefined) return { ok: false, reason: noSuchShard(current, shard) };
  if (holders.pinned === undefined) return { ok: false, reason: `shard ${shard} is not pinned` };
  const { pinned: _, ...free } = holders;
  return changed(current, shard, free);
}

/**
 * Returns the trackers of an assignment by name. If a tracker has several endpoints, that of the lowest shard is used.
 */
export function trackersOf(assignment: Assignment): ReadonlyMap<string, TrackerMember> {
  const found = new Map<string, TrackerMember>();
  for (const shard of assignment.holders.keys())
    for (const holder of holdersOf(assignment, shard)) if (!found.has(holder.name)) found.set(holder.name, holder);
  return found;
}

function noSuchShard({ holders }: Assignment, shard: number): string {
  return `there is no shard ${shard}: the cluster has ${holders.length} shards, numbered from 0`;
}

function changed(current: Assignment, shard: number, to: ShardHolders): Moved {
  const { epoch, holders } = current;
  return { ok: true, next: { ...current, epoch: epoch + 1n, holders: holders.with(shard, to) } };
}
