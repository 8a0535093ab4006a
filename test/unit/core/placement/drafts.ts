/** Small clusters for single rules of placement. "ab c" means: shard 0 has the primary a and the standby b, and shard 1 only c. */
import type { Assignment, ShardHolders, TrackerMember } from "../../../../src/core/placement/assignment.ts";
import type { Candidate } from "../../../../src/core/placement/candidate.ts";
import { Draft } from "../../../../src/core/placement/draft.ts";
import type { MemberLoad } from "../../../../src/core/placement/load-history.ts";
import { defaultPolicy, type PlacementPolicy } from "../../../../src/core/placement/policy.ts";
import type { Situation } from "../../../../src/core/placement/situation.ts";
import { candidate, situation } from "../../../support/placement.ts";

export const nowMs = 10_000_000;
export const overloaded: MemberLoad = { level: 6, overloadedSinceMs: 0 };
export const shedding: MemberLoad = { ...overloaded, lastSheddingMs: nowMs };

export interface Given
  extends Partial<Omit<Situation, "policy" | "pins">>,
    Partial<Record<"a" | "b" | "c" | "d", Partial<Candidate & MemberLoad>>> {
  /** Default: "abc". */
  readonly members?: string;
  /** The member to which shard 0 is pinned. */
  readonly pin?: string;
  readonly policy?: Partial<PlacementPolicy>;
}

export function assignmentOf(holders: string, epoch = 1n): Assignment {
  const tracker = (name: string): TrackerMember => ({ name, endpoint: candidate(name).endpoint });
  return {
    epoch,
    holders: holders
      .split(" ")
      .map(([primary = "", standby]) => ({ primary: tracker(primary), ...(standby && { standby: tracker(standby) }) })),
  };
}

export function textOf(holders: readonly ShardHolders[]): string {
  return holders.map(({ primary, standby }) => primary.name + (standby?.name ?? "")).join(" ");
}

export function draftOf(holders: string, { members = "abc", pin, policy, ...given }: Given = {}): Draft {
  const all = [...members].map((name) => ({ ...candidate(name), level: 1, ...given[name as "a"] }));
  const previous = assignmentOf(holders);
  return new Draft(
    situation(all, {
      previous,
      nowMs,
      shards: previous.holders.length,
      pins: new Map(pin === undefined ? [] : [[0, pin]]),
      loads: { atMs: nowMs, members: new Map(all.map((member) => [member.name, member])) },
      policy: { ...defaultPolicy, ...policy },
      ...given,
    }),
  );
}
