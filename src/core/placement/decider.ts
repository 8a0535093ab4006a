/**
 * Keeps what a coordinator has to remember for placement decisions: loads, the progress of copies, the times of shard
 * moves, and the members that it has seen. Pure: the caller passes all input, including the time.
 *
 * A restart of the process loses this information. Therefore, members that were never seen are not considered gone for
 * a while. In addition, an epoch may assign shards to members that are gone from the view of this process. Its author
 * can see these members, so this process leaves their shards in place for some time. Otherwise, two halves of a
 * partitioned gossip that can both write epochs would keep reverting each other's assignments.
 */
import { type Assignment, holdersOf } from "./assignment.ts";
import type { Candidate } from "./candidate.ts";
import { foldLoads, isShedding, type LoadHistory, noLoads } from "./load-history.ts";
import { nextAssignment, type Placement, pinsOf } from "./next-assignment.ts";
import { defaultPolicy, type PlacementPolicy } from "./policy.ts";
import { foldProgress, noProgress, type ProgressHistory, withFailure } from "./progress.ts";
import type { Relief } from "./situation.ts";

export interface DeciderOptions {
  readonly shards: number;
  readonly policy?: PlacementPolicy;
  /** Endpoints of the trackers with which a new cluster begins, if they are known. */
  readonly firstTrackers?: readonly string[];
}

/** The first epoch is created when no member has joined or gone for this long, or when all `firstTrackers` have joined. */
const quietMs = 3_000;
/** A holder that was never seen keeps its shards for this long, because gossip may not have reported it yet. */
const unseenMs = 60_000;
/**
 * A member that has left keeps its copies for this long and counts as suspect. A restart takes only seconds, and then
 * nothing has to be copied. The other copies answer meanwhile.
 */
const returnMs = 30_000;
/** Maximum number of names that are remembered. A cluster has far fewer members. */
const seenMax = 4_096;
/**
 * After an epoch that contradicts this process, the shards of members that seem to be gone stay in place for this long.
 * The time doubles with each contradiction, up to the maximum.
 */
const doubtInitialMs = 10_000;
const doubtMaxMs = 600_000;
/** After this long without a contradiction, the time starts at its initial value again. */
const doubtForgottenMs = 1_800_000;
const reliefsMax = 1_024;
const overloadForgottenMs = 3_600_000;

export class Decider {
  readonly #options: DeciderOptions;
  #candidates: readonly Candidate[] = [];
  #loads: LoadHistory = noLoads;
  #progress: ProgressHistory = noProgress;
  #current: Assignment | undefined;
  #epochAtMs: number | undefined;
  readonly #unseenSinceMs = new Map<string, number>();
  readonly #leftSinceMs = new Map<string, number>();
  #changedMs = 0;
  /** Names of members in the order in which they were last seen, oldest first. */
  readonly #seen = new Set<string>();
  #doubts = 0;
  #doubtedAtMs = Number.NEGATIVE_INFINITY;
  readonly #movedAtMs = new Map<number, number>();
  readonly #heldSinceMs = new Map<number, ReadonlyMap<string, number>>();
  readonly #formerHolders = new Map<number, { readonly name: string; readonly untilMs: number }>();
  #reliefs: readonly Relief[] = [];

  constructor(options: DeciderOptions) {
    this.#options = options;
  }

  get current(): Assignment | undefined {
    return this.#current;
  }

  /** True if there is no epoch yet, and no further tracker to wait for. */
  get canBegin(): boolean {
    const { firstTrackers = [] } = this.#options;
    const isPresent = (wanted: string): boolean => this.#candidates.some(({ endpoint }) => endpoint === wanted);
    return this.#current === undefined && firstTrackers.length > 0 && firstTrackers.every(isPresent);
  }

  /**
   * Takes the current members. It must also be called regularly without any change, because it measures how long an
   * overload lasts, and how long a copy makes no progress.
   */
  members(told: readonly Candidate[], nowMs: number): void {
    const candidates = this.#expected(told, nowMs);
    if (!isSame(candidates, this.#candidates)) this.#changedMs = nowMs;
    this.#candidates = candidates;
    const { policy = defaultPolicy } = this.#options;
    this.#loads = foldLoads(this.#loads, candidates, nowMs, policy.overloadedMs);
    this.#progress = foldProgress(this.#progress, candidates, this.#current, nowMs, policy);
    for (const { name } of candidates) {
      this.#seen.delete(name);
      this.#seen.add(name);
    }
    for (const name of this.#seen) {
      if (this.#seen.size <= seenMax) break;
      this.#seen.delete(name);
    }
  }

  /** Takes a new epoch. Epochs that are not newer than the current one are ignored. */
  epoch(assignment: Assignment, nowMs: number): void {
    const before = this.#current;
    if (before !== undefined && assignment.epoch <= before.epoch) return;
    if (before !== undefined) this.#compare(before, assignment, nowMs);
    // It is unknown whether the copies of this epoch are old or still being made, so their time starts now.
    else for (const shard of assignment.holders.keys()) this.#noteHolders(assignment, shard, nowMs);
    this.#noteUnseen(assignment, nowMs);
    this.#current = assignment;
    this.#epochAtMs = nowMs;
  }

  decide(nowMs: number): Placement {
    const { shards, policy = defaultPolicy } = this.#options;
    const previous = this.#current;
    if (previous === undefined && !this.canBegin && nowMs - this.#changedMs < quietMs) return { kind: "unchanged" };
    return nextAssignment({
      shards,
      candidates: [
        ...this.#candidates.map((one) => withFailure(this.#progress, one, policy)),
        ...this.#presumed(nowMs),
      ],
      previous,
      pins: pinsOf(previous),
      loads: this.#loads,
      nowMs,
      ...(this.#epochAtMs === undefined ? {} : { epochAtMs: this.#epochAtMs }),
      movedAtMs: this.#movedAtMs,
      heldSinceMs: this.#heldSinceMs,
      formerHolders: this.#formerHolders,
      reliefs: this.#recentReliefs(nowMs),
      policy,
    });
  }

  /** Leaves out members that have left for good. Members that may return count as suspect. */
  #expected(told: readonly Candidate[], nowMs: number): readonly Candidate[] {
    const left = new Set(told.filter(({ state }) => state === "left").map(({ name }) => name));
    for (const name of left) if (!this.#leftSinceMs.has(name)) this.#leftSinceMs.set(name, nowMs);
    for (const name of [...this.#leftSinceMs.keys()]) if (!left.has(name)) this.#leftSinceMs.delete(name);
    return told.flatMap((candidate): Candidate[] => {
      const { name, hosting } = candidate;
      if (!left.has(name)) return [candidate];
      const isBackSoon = hosting !== "draining" && nowMs - (this.#leftSinceMs.get(name) ?? nowMs) < returnMs;
      // It must not be promoted while it is offline, even if its copies have caught up.
      return isBackSoon ? [{ ...candidate, state: "suspect", caughtUp: [] }] : [];
    });
  }

  #compare(before: Assignment, after: Assignment, nowMs: number): void {
    const present = new Set(this.#candidates.map(({ name }) => name));
    let isContradicted = false;
    const relieved = new Map<string, readonly number[]>();
    for (let shard = 0; shard < after.holders.length; shard++) {
      const had = namesOf(before, shard);
      const has = namesOf(after, shard);
      if (had.join(" ") === has.join(" ")) continue;
      this.#noteHolders(after, shard, nowMs);
      for (const name of had) if (!has.includes(name)) this.#formerHolders.set(shard, { name, untilMs: nowMs });
      isContradicted ||= has.some((name) => !had.includes(name) && this.#isGone(name, present));
      for (const name of had.filter((one) => this.#isOverloadedByShards(one))) {
        const primaries = had[0] === name && has[0] !== name ? [shard] : [];
        if (primaries.length > 0 || !has.includes(name))
          relieved.set(name, [...(relieved.get(name) ?? []), ...primaries]);
      }
    }
    const reliefs = [...relieved].map(([member, primaries]) => ({ member, primaries, atMs: nowMs }));
    this.#reliefs = [...this.#recentReliefs(nowMs), ...reliefs];
    if (!isContradicted) return;
    this.#doubts = nowMs - this.#doubtedAtMs >= doubtForgottenMs ? 1 : this.#doubts + 1;
    this.#doubtedAtMs = nowMs;
  }

  /** True if the holder has been known only for a short time, so that gossip may not have reported it yet. */
  #isNewHere(name: string, nowMs: number): boolean {
    return nowMs - (this.#unseenSinceMs.get(name) ?? nowMs) < unseenMs;
  }

  /** Records since when the holders are known that gossip has never reported. */
  #noteUnseen({ holders }: Assignment, nowMs: number): void {
    const names = new Set(holders.flatMap(({ primary, standby }) => [primary.name, standby?.name ?? primary.name]));
    for (const name of names)
      if (!this.#seen.has(name) && !this.#unseenSinceMs.has(name)) this.#unseenSinceMs.set(name, nowMs);
    for (const name of [...this.#unseenSinceMs.keys()])
      if (this.#seen.has(name) || !names.has(name)) this.#unseenSinceMs.delete(name);
  }

  #noteHolders(assignment: Assignment, shard: number, nowMs: number): void {
    this.#movedAtMs.set(shard, nowMs);
    const before = this.#heldSinceMs.get(shard);
    const since = namesOf(assignment, shard).map((name) => [name, before?.get(name) ?? nowMs] as const);
    this.#heldSinceMs.set(shard, new Map(since));
  }

  #recentReliefs(nowMs: number): readonly Relief[] {
    const mayBeHot = (shard: number): boolean =>
      this.#isOverloadedByShards(this.#current?.holders[shard]?.primary.name ?? "");
    return this.#reliefs
      .filter(({ atMs, primaries }) => nowMs - atMs < overloadForgottenMs || primaries.some(mayBeHot))
      .slice(-reliefsMax);
  }

  #isOverloadedByShards(name: string): boolean {
    return this.#loads.members.get(name)?.overloadedSinceMs !== undefined && !isShedding(this.#loads, name);
  }

  #isGone(name: string, present: ReadonlySet<string>): boolean {
    return this.#seen.has(name) && !present.has(name);
  }

  /** Returns the holders that gossip does not report but that are not certainly gone. They keep their shards. */
  #presumed(nowMs: number): Candidate[] {
    const present = new Set(this.#candidates.map(({ name }) => name));
    const isInDoubt = nowMs - this.#doubtedAtMs < Math.min(doubtMaxMs, doubtInitialMs * 2 ** (this.#doubts - 1));
    const trackers = this.#current?.holders.flatMap((_, shard) => holdersOf(this.#current as Assignment, shard)) ?? [];
    const absent = new Map(trackers.filter(({ name }) => !present.has(name)).map((it) => [it.name, it]));
    return [...absent.values()]
      .filter(({ name }) => isInDoubt || (!this.#seen.has(name) && this.#isNewHere(name, nowMs)))
      .map((tracker) => ({ ...tracker, state: "suspect", hosting: "closed", cpus: 1, memoryBytes: 0 }));
  }
}

function namesOf(assignment: Assignment, shard: number): string[] {
  return holdersOf(assignment, shard).map(({ name }) => name);
}

/** True if both lists contain the same members. Loads and states are not compared. */
function isSame(candidates: readonly Candidate[], others: readonly Candidate[]): boolean {
  const names = new Set(others.map(({ name }) => name));
  return candidates.length === names.size && candidates.every(({ name }) => names.has(name));
}
