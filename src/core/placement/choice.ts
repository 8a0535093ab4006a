/** Chooses the member that gets a copy: by the shard's own order of members, limited by hosts, shares, loads and zones. */
import { type Candidate, sharesHost, sharesZone, takesShards } from "./candidate.ts";
import type { Draft } from "./draft.ts";
import { gapMin, meanOfOthers } from "./load-history.ts";
import { noShare } from "./share.ts";

type Count = "copies" | "primaries";

/** Scores are compared element by element. The lowest score wins. */
type Score = readonly number[];

/**
 * Returns the first member in the shard's order that has room, is not overloaded, and is on another host and in another
 * zone than the other copy. If there is no such member, the host counts most, then that the member is not on trial, then
 * room, the zone and the load. Among members without room, the one that exceeds its share the least is preferred.
 */
export function chooseRecipient(
  draft: Draft,
  shard: number,
  other: string | undefined,
  recipients: readonly Candidate[] = draft.recipients(),
): Candidate | undefined {
  return choose(draft, shard, other, recipients);
}

/** Chooses a primary for a shard that has no copy. Prefers members that accept shards, then members that are alive. */
export function choosePrimary(draft: Draft, shard: number): Candidate | undefined {
  const members = [...draft.members.values()];
  const tiers = [takesShards, isAlive, () => true];
  return tiers
    .map((tier) => choose(draft, shard, undefined, members.filter(tier), "primaries"))
    .find((found) => found !== undefined);
}

function isAlive({ state }: Candidate): boolean {
  return state === "alive";
}

function choose(
  draft: Draft,
  shard: number,
  other: string | undefined,
  candidates: readonly Candidate[],
  count: Count = "copies",
): Candidate | undefined {
  const free = candidates.filter(({ name }) => !draft.holds(name, shard));
  if (free.length <= 1) return free[0];
  const ranks = draft.ranks(shard);
  const otherMember = other === undefined ? undefined : draft.members.get(other);
  return least(free, (candidate) => {
    const { name } = candidate;
    const isFull = !hasRoom(draft, name, "copies") || !hasRoom(draft, name, count);
    const isNear = otherMember !== undefined && sharesZone(candidate, otherMember);
    const excess = isFull ? ratio(draft, name, "copies") : 0;
    const isBeside = otherMember !== undefined && sharesHost(candidate, otherMember);
    const drawbacks = [isBeside, candidate.isOnTrial === true, isFull, isNear, isOverloaded(draft, name)];
    return [...drawbacks.map(Number), excess, ranks.get(name) ?? 0];
  });
}

export function hasRoom(draft: Draft, name: string, count: Count): boolean {
  return draft[count](name) < (draft.shares[count].get(name) ?? noShare).most;
}

/** Returns the member's count relative to its fair share. */
export function ratio(draft: Draft, name: string, count: Count): number {
  const { fair } = draft.shares[count].get(name) ?? noShare;
  return fair === 0 ? Number.POSITIVE_INFINITY : draft[count](name) / fair;
}

export function isOverloaded({ situation }: Draft, name: string): boolean {
  return situation.loads.members.get(name)?.overloadedSinceMs !== undefined;
}

/** Returns the member's load in eighths; undefined if the member has not reported one. */
export function levelAt({ situation }: Draft, name: string): number | undefined {
  return situation.loads.members.get(name)?.level;
}

/** True if both loads are known, and the first is clearly the lower one. */
export function isLessBusy(draft: Draft, name: string, than: string): boolean {
  const [level, other] = [levelAt(draft, name), levelAt(draft, than)];
  return level !== undefined && other !== undefined && level <= other - gapMin;
}

/**
 * True if the member can be given more work without need: its load is not known to exceed that of the others, and it
 * has not been overloaded for a long time.
 */
export function isIdle(draft: Draft, name: string): boolean {
  if (wasOverloaded(draft, name)) return false;
  const [level, mean] = [levelAt(draft, name), meanLevelOfOthers(draft, name)];
  return level === undefined || mean === undefined || level <= mean + idleMargin;
}

const idleMargin = 0.5;

/** True during an overload, and for some time after it. */
export function wasOverloaded(draft: Draft, name: string): boolean {
  const { loads, nowMs, policy } = draft.situation;
  const last = loads.members.get(name)?.lastOverloadedMs;
  return isOverloaded(draft, name) || (last !== undefined && nowMs - last < policy.calmMs);
}

/** True if the member was overloaded and is still busier than the others. More copies would overload it again. */
export function staysBusy(draft: Draft, name: string): boolean {
  const load = draft.situation.loads.members.get(name);
  if (load?.lastOverloadedMs === undefined) return false;
  return load.level > (meanLevelOfOthers(draft, name) ?? load.level) + levelTolerance;
}

/** Smoothed levels approach each other, but never become equal. */
const levelTolerance = 0.1;

export function meanLevelOfOthers(draft: Draft, name: string): number | undefined {
  const alive = [...draft.members.values()].filter((member) => isAlive(member) && member.hosting !== "draining");
  const known = alive.flatMap((member) => {
    const level = levelAt(draft, member.name);
    return level === undefined ? [] : [[member.name, level] as const];
  });
  return meanOfOthers(new Map(known), name);
}

/** Returns the first item with the lowest score. */
export function least<T>(items: readonly T[], scoreOf: (item: T) => Score): T | undefined {
  let best: { readonly item: T; readonly score: Score } | undefined;
  for (const item of items) {
    const score = scoreOf(item);
    if (best === undefined || isLower(score, best.score)) best = { item, score };
  }
  return best?.item;
}

function isLower(score: Score, other: Score): boolean {
  for (const [index, figure] of score.entries()) {
    const against = other[index] ?? 0;
    if (figure !== against) return figure < against;
  }
  return false;
}
