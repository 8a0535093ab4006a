/**
 * Records how long each member has had which load. Pure: computed from successive reports of the gossip.
 *
 * Gossip reports eight load levels. Each level counts as its middle value, and the values are smoothed, so that a
 * member at the border of two levels does not alternate between them. A member is overloaded if its load is at least
 * twice the mean of the others and 1.5 levels above it, or if it is 4 levels above it. Loads within 20% of a common
 * mean never meet these conditions, whatever the mean.
 */
import type { Candidate } from "./candidate.ts";
import { defaultPolicy } from "./policy.ts";

export interface MemberLoad {
  /** Smoothed load in levels: 0.5 to 7.5. */
  readonly level: number;
  /** Absent if the member is not overloaded. */
  readonly overloadedSinceMs?: number;
  /** Time of the last overload that lasted longer than a start or a burst. Absent if there was none. */
  readonly lastOverloadedMs?: number;
}

export interface LoadHistory {
  readonly atMs: number;
  readonly members: ReadonlyMap<string, MemberLoad>;
}

const levels = 8;
const halfLevel = 0.5;
const smoothingMs = 30_000;
const ratioMin = 2;
const gapMin = 1.5;
const gapAlone = levels / 2;

export const noLoads: LoadHistory = { atMs: 0, members: new Map() };

export function levelOf(load: number): number {
  const level = Number.isFinite(load) ? Math.floor(load * levels) : 0;
  return Math.min(levels - 1, Math.max(0, level)) + halfLevel;
}

/**
 * Adds the current loads to the history. Members that are not alive report no load and keep their last one. Overloads
 * shorter than `lastingMs` are not remembered.
 */
export function foldLoads(
  history: LoadHistory,
  candidates: readonly Candidate[],
  atMs: number,
  lastingMs = defaultPolicy.overloadedMs,
): LoadHistory {
  const weight = Math.exp(-Math.max(0, atMs - history.atMs) / smoothingMs);
  const alive = candidates.filter(({ state }) => state === "alive");
  const smoothed = new Map(
    alive.map(({ name, load }) => {
      const told = levelOf(load);
      const before = history.members.get(name)?.level ?? told;
      return [name, told + (before - told) * weight];
    }),
  );
  const members = new Map<string, MemberLoad>();
  for (const { name, state } of candidates) {
    const before = history.members.get(name);
    const level = smoothed.get(name) ?? before?.level;
    if (level === undefined) continue;
    const isOverloaded = state === "alive" && exceeds(level, meanOfOthers(smoothed, name));
    const overloadedSinceMs = isOverloaded ? (before?.overloadedSinceMs ?? atMs) : undefined;
    const hasLasted = overloadedSinceMs !== undefined && atMs - overloadedSinceMs >= lastingMs;
    const lastOverloadedMs = hasLasted ? atMs : before?.lastOverloadedMs;
    members.set(name, {
      level,
      ...(overloadedSinceMs !== undefined && { overloadedSinceMs }),
      ...(lastOverloadedMs !== undefined && { lastOverloadedMs }),
    });
  }
  return { atMs, members };
}

/** Returns the mean load of the other members in levels; undefined if there are none. */
export function meanOfOthers(levelsByName: ReadonlyMap<string, number>, name: string): number | undefined {
  const others = [...levelsByName].filter(([other]) => other !== name);
  return others.length === 0 ? undefined : others.reduce((sum, [, level]) => sum + level, 0) / others.length;
}

function exceeds(level: number, mean: number | undefined): boolean {
  if (mean === undefined) return false;
  const gap = level - mean;
  return gap >= gapAlone || (gap >= gapMin && level >= ratioMin * mean);
}
