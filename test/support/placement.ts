/** Members, and series of assignments, for tests of placement. */
import { type Assignment, holdersOf } from "../../src/core/placement/assignment.ts";
import type { Candidate } from "../../src/core/placement/candidate.ts";
import { foldLoads, type LoadHistory, noLoads } from "../../src/core/placement/load-history.ts";
import type { CopyMove } from "../../src/core/placement/move.ts";
import { nextAssignment, type Placement } from "../../src/core/placement/next-assignment.ts";
import type { PlacementPolicy } from "../../src/core/placement/policy.ts";
import { nothingKnown, type Situation } from "../../src/core/placement/situation.ts";

const gibibyte = 1024 ** 3;

export function candidate(name: string, rest: Partial<Candidate> = {}): Candidate {
  const size = { cpus: 4, memoryBytes: 16 * gibibyte };
  return { name, endpoint: `${name}.test:7410`, state: "alive", load: 0.3, hosting: "ready", ...size, ...rest };
}

export function candidates(count: number, rest: Partial<Candidate> = {}): Candidate[] {
  return Array.from({ length: count }, (_, index) => candidate(`m${index + 1}`, rest));
}

export function situation(members: readonly Candidate[], rest: Partial<Situation> = {}): Situation {
  return { ...nothingKnown, shards: 32, candidates: members, ...rest };
}

export interface Given {
  readonly shards?: number;
  readonly pins?: ReadonlyMap<number, string>;
  readonly policy?: PlacementPolicy;
}

/** A cluster with a simulated clock. A single member computes the epochs, from correct information. */
export class Epochs {
  current: Assignment | undefined;
  nowMs = 0;
  readonly moves: CopyMove[] = [];
  #loads: LoadHistory = noLoads;
  #epochAtMs = 0;
  readonly #movedAtMs = new Map<number, number>();
  readonly #heldSinceMs = new Map<number, Map<string, number>>();
  readonly #given: Given;

  constructor(given: Given = {}) {
    this.#given = given;
  }

  situation(members: readonly Candidate[]): Situation {
    return situation(members, {
      ...this.#given,
      previous: this.current,
      loads: this.#loads,
      nowMs: this.nowMs,
      epochAtMs: this.#epochAtMs,
      movedAtMs: this.#movedAtMs,
      heldSinceMs: this.#heldSinceMs,
    });
  }

  /** Advances the clock and computes one placement. */
  step(members: readonly Candidate[], afterMs: number): Placement {
    this.nowMs += afterMs;
    this.#loads = foldLoads(this.#loads, members, this.nowMs);
    const placement = nextAssignment(this.situation(members));
    if (placement.kind === "unchanged") return placement;
    this.current = placement.next;
    this.#epochAtMs = this.nowMs;
    for (const { shard } of placement.moves) {
      this.#movedAtMs.set(shard, this.nowMs);
      const before = this.#heldSinceMs.get(shard);
      const names = holdersOf(placement.next, shard).map(({ name }) => name);
      this.#heldSinceMs.set(shard, new Map(names.map((name) => [name, before?.get(name) ?? this.nowMs])));
    }
    this.moves.push(...placement.moves);
    return placement;
  }

  /** Advances the clock until nothing has moved for longer than any delay in placement. Returns the moves. */
  settle(members: readonly Candidate[], epochsMax = 500): readonly CopyMove[] {
    const before = this.moves.length;
    const quietMs = 700_000;
    const stepMs = 65_000;
    for (let quietForMs = 0, epochs = 0; quietForMs < quietMs;) {
      if (this.step(members, stepMs).kind === "unchanged") quietForMs += stepMs;
      else quietForMs = 0;
      if (++epochs > epochsMax) throw new Error(`shards still move after ${epochsMax} epochs`);
    }
    return this.moves.slice(before);
  }

  copies(name: string): number {
    return countOf(this.current, name);
  }

  primaries(name: string): number {
    return this.current?.holders.filter(({ primary }) => primary.name === name).length ?? 0;
  }
}

export function countOf(assignment: Assignment | undefined, name: string): number {
  if (assignment === undefined) return 0;
  return assignment.holders.filter((_, shard) => holdersOf(assignment, shard).some((it) => it.name === name)).length;
}

/** Moves that needed a new copy. */
export function handoffs(moves: readonly CopyMove[]): readonly CopyMove[] {
  return moves.filter(({ role, from, to }) => role === "standby" && to !== undefined && to !== from);
}
