/**
 * Records how long each member has had which load. Pure: computed from successive reports of the gossip.
 *
 * Gossip reports eight load levels. Each level counts as its middle value, and the values are smoothed, so that a
 * member at the border of two levels does not alternate between them. A member is overloaded if its load is at least
 * twice the mean of the others and 1.5 levels above it, or if it is 4 levels above it. A fully loaded member is
 * compared with the least loaded one instead, so that several such members don't hide each other. Loads within 20% of a
 * common mean never meet these conditions, whatever the mean.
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
  /** Last time at which {@link isShedding} was true. */
  readonly lastSheddingMs?: number;
}

export interface LoadHistory {
  readonly atMs: number;
  readonly members: ReadonlyMap<string, MemberLoad>;
}

const levels = 8;
const halfLevel = 0.5;
const smoothingMs = 5_000;
const ratioMin = 2;
/** The smallest difference between two loads that moves anything, in levels. */
export const gapMin = 1.5;
const fullLevel = levels - 1;
const gapAlone = levels / 2;

export const noLoads: LoadHistory = { atMs: 0, members: new Map() };

export function levelOf(load: number): number {
  const level = Number.isFinite(load) ? Math.floor(load * levels) : 0;
  return Math.min(levels - 1, Math.max(0, level)) + halfLevel;
}

/**
 * Adds the current loads to the history. A member that is not alive, or reports no load, keeps its last one. Without
 * one, it is compared with nobody. Overloads shorter than `lastingMs` are not remembered.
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
    alive.flatMap(({ name, load }): [string, number][] => {
      if (load === undefined) return [];
      const told = levelOf(load);
      const before = history.members.get(name)?.level ?? told;
      return [[name, told + (before - told) * weight]];
    }),
  );
  // A reserve is usually idle, or shares its machine with another member. Both would distort the mean.
  const reserves = new Set(alive.filter(({ hosting }) => hosting === "reserve").map(({ name }) => name));
  const working = new Map([...smoothed].filter(([name]) => !reserves.has(name)));
  const lowest = Math.min(...smoothed.values());
  const members = new Map<string, MemberLoad>();
  for (const { name, isApplicationLoad = false } of candidates) {
    const before = history.members.get(name);
    const level = smoothed.get(name) ?? before?.level;
    if (level === undefined) continue;
    const mean = meanOfOthers(working, name) ?? meanOfOthers(smoothed, name);
    // Without this hysteresis, a member just below the limit would be relieved again at each small rise.
    const continues = before?.lastOverloadedMs === history.atMs && level - (mean ?? level) >= gapMin;
    // An overloaded member may answer the gossip late, so a suspicion does not end its overload.
    const isOverloaded = smoothed.has(name)
      ? continues || exceeds(level, mean) || (level >= fullLevel && level - lowest >= gapAlone)
      : before?.overloadedSinceMs !== undefined;
    const overloadedSinceMs = isOverloaded ? (before?.overloadedSinceMs ?? atMs) : undefined;
    const hasLasted = overloadedSinceMs !== undefined && atMs - overloadedSinceMs >= lastingMs;
    const sheds = isApplicationLoad && hasLasted;
    const lastOverloadedMs = hasLasted ? atMs : before?.lastOverloadedMs;
    const lastSheddingMs = sheds ? atMs : before?.lastSheddingMs;
    members.set(name, {
      level,
      ...(overloadedSinceMs !== undefined && { overloadedSinceMs }),
      ...(lastOverloadedMs !== undefined && { lastOverloadedMs }),
      ...(lastSheddingMs !== undefined && { lastSheddingMs }),
    });
  }
  return { atMs, members };
}

/** True from the time when its application has overloaded a member until its load is close to that of the others. */
export function isShedding({ atMs, members }: LoadHistory, name: string): boolean {
  return members.get(name)?.lastSheddingMs === atMs;
}

/** Levels as the percentage that `baton cluster members` shows. */
export function percentOf(level: number): number {
  return Math.round((100 * Math.max(0, level - halfLevel)) / (levels - 1));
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
