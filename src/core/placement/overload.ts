/**
 * Relieves members that their own shards have overloaded for a while. They first hand over the role of primary, and then
 * copies. shedding.ts handles members whose application is the cause.
 */
import { hasRoom, isIdle, levelAt, meanLevelOfOthers } from "./choice.ts";
import type { Draft } from "./draft.ts";
import { gapMin, isShedding } from "./load-history.ts";
import { shardToMove } from "./movable.ts";
import type { MoveReason, Overload } from "./move.ts";
import { noShare } from "./share.ts";

/** Limits the interval between epochs for overload to about an hour. */
const doublingsMax = 6;

/**
 * Part of its fair share that an overloaded member keeps. It is unknown which shard causes the load. If that shard
 * moved, it would overload the next member, and so on. If it stays, its holder recovers with few other shards.
 */
const keptPart = 0.5;

export function relieveOfPrimaries(draft: Draft): void {
  for (const name of membersDue(draft)) givePrimaries(draft, name, overloadOf(draft, name));
}

export function relieveOfCopies(draft: Draft): void {
  for (const name of membersDue(draft)) giveCopies(draft, name, overloadOf(draft, name));
}

/** For a member that is overloaded, so that its load is known. */
export function overloadOf(draft: Draft, name: string): Overload {
  return { kind: "over-loaded", level: levelAt(draft, name) ?? 0, mean: meanLevelOfOthers(draft, name) ?? 0 };
}

function membersDue(draft: Draft): string[] {
  const { nowMs, policy, loads, reliefs } = draft.situation;
  return [...draft.members.keys()].filter((name) => {
    const sinceMs = loads.members.get(name)?.overloadedSinceMs;
    if (sinceMs === undefined || nowMs - sinceMs < policy.overloadedMs || isShedding(loads, name)) return false;
    const own = reliefs.filter(({ member }) => member === name);
    const intervalMs = policy.overloadIntervalMs * 2 ** Math.min(own.length - 1, doublingsMax);
    return own.every(({ atMs }) => nowMs - atMs >= intervalMs);
  });
}

/**
 * Hands over half of the copies that would equalize the loads, assuming that the load comes from the copies alone and
 * is spread evenly over them. If this assumption is wrong, half of them does not overload another member.
 */
function giveCopies(draft: Draft, from: string, reason: Overload): void {
  const copies = draft.copies(from);
  const { level, mean } = reason;
  const wanted = Math.max(1, Math.round((copies * (1 - mean / level)) / 2));
  const perCopy = level / Math.max(1, copies);
  const added = new Map<string, number>();
  let given = 0;
  while (given < Math.min(wanted, copies - keptBy(draft, from, "copies")) && draft.handoffsLeft > 0) {
    // A member whose load is unknown may be as busy.
    const levelOf = (name: string): number => (levelAt(draft, name) ?? level) + (added.get(name) ?? 0);
    const recipients = draft
      .recipients()
      .map(({ name }) => name)
      .filter((name) => name !== from && isIdle(draft, name))
      .filter((name) => levelOf(name) + perCopy <= level - perCopy && levelOf(name) <= level - gapMin)
      .toSorted((a, b) => levelOf(a) - levelOf(b));
    if (!recipients.some((to) => giveOne(draft, from, to, perCopy, added, reason))) break;
    given++;
  }
}

function giveOne(
  draft: Draft,
  from: string,
  to: string,
  perCopy: number,
  added: Map<string, number>,
  reason: MoveReason,
): boolean {
  const { restMs, calmMs } = draft.situation.policy;
  const shard = shardToMove(draft, from, to, { keepsZones: true, restMs, returnMs: calmMs });
  if (shard === undefined) return false;
  draft.moveCopy(shard, from, to, reason);
  added.set(to, (added.get(to) ?? 0) + perCopy);
  return true;
}

/** The primaries that came last stay, above all those from another overloaded member: they probably brought the load. */
function givePrimaries(draft: Draft, from: string, reason: MoveReason): void {
  const recipients = new Set(draft.recipients().map(({ name }) => name));
  const suspected = new Set(draft.situation.reliefs.flatMap(({ primaries }) => primaries));
  const shards = Array.from({ length: draft.shards }, (_, shard) => shard)
    .filter((shard) => draft.primaryOf(shard) === from && !suspected.has(shard) && !draft.isPinnedTo(from, shard))
    .sort((a, b) => draft.restedMs(b) - draft.restedMs(a) || a - b);
  for (const shard of shards) {
    if (draft.primaries(from) <= keptBy(draft, from, "primaries")) return;
    const standby = draft.standbyOf(shard);
    if (standby === undefined || !recipients.has(standby) || !draft.isSettled(shard)) continue;
    const isKnownIdle = levelAt(draft, standby) !== undefined && isIdle(draft, standby);
    if (isKnownIdle && hasRoom(draft, standby, "primaries")) draft.swap(shard, reason);
  }
}

function keptBy(draft: Draft, name: string, count: "copies" | "primaries"): number {
  return Math.max(1, Math.floor((draft.shares[count].get(name) ?? noShare).fair * keptPart));
}
