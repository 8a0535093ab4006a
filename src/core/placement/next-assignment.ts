/**
 * Computes the next assignment of shards to members. Pure: every process that has the same input computes the same
 * result.
 *
 * It is based on "Consistent Hashing with Bounded Loads" (Mirrokni, Thorup, Zadimoghaddam, 2016): each shard has its
 * own order of members and goes to the first one with room. Differences from the paper:
 *
 * - Shards stay where they are until a rule moves them. In the paper, every change of the members moves as little as
 *   the bound allows. Here, a move copies a database, so nothing moves while each member is between a lower and an
 *   upper bound.
 * - Each shard has two copies, never on one member. They are on different hosts whenever two hosts accept them, and in
 *   different zones where the members' shares allow it.
 * - Shares depend on the members' sizes. In addition, a member that is far busier than the others hands over shards,
 *   however many it has, because only the load of the member that serves an address shows what the address costs.
 * - The rate of moves is limited. Necessary moves come first, and all others wait for them. Only the primaries of an
 *   overloaded member move meanwhile, because that copies nothing.
 */

import type { Assignment, TrackerMember } from "./assignment.ts";
import { takesShards } from "./candidate.ts";
import { choosePrimary, chooseRecipient } from "./choice.ts";
import { Draft } from "./draft.ts";
import type { CopyMove } from "./move.ts";
import { relieveOfPrimaries } from "./overload.ts";
import { rebalance } from "./rebalance.ts";
import { repair } from "./repair.ts";
import { resolveReserves } from "./reserve.ts";
import { shedCopies, shedPrimaries } from "./shedding.ts";
import type { Situation } from "./situation.ts";
import { nothingKnown } from "./situation.ts";

export type Placement =
  | { readonly kind: "unchanged" }
  | { readonly kind: "changed"; readonly next: Assignment; readonly moves: readonly CopyMove[] };

const unchanged: Placement = { kind: "unchanged" };

export function nextAssignment(situation: Situation): Placement {
  const { previous, candidates, shards } = situation;
  if (previous !== undefined && previous.holders.length !== shards)
    throw new RangeError(`the epoch has ${previous.holders.length} shards, but this cluster has ${shards}`);
  const canBegin = previous === undefined ? resolveReserves(situation).some(takesShards) : candidates.length > 0;
  if (!canBegin) return unchanged;
  const draft = new Draft(situation);
  if (previous === undefined) assignAll(draft);
  else {
    repair(draft);
    shedPrimaries(draft);
    relieveOfPrimaries(draft);
    if (draft.moves.length === 0) shedCopies(draft);
    if (draft.moves.length === 0 && isCalm(draft)) rebalance(draft);
  }
  if (draft.moves.length === 0) return unchanged;
  return {
    kind: "changed",
    next: { ...previous, epoch: (previous?.epoch ?? 0n) + 1n, holders: draft.holders() },
    moves: draft.moves,
  };
}

function assignAll(draft: Draft): void {
  for (let shard = 0; shard < draft.shards; shard++) {
    const pinned = draft.recipients().find(({ name }) => draft.isPinnedTo(name, shard));
    const primary = pinned ?? choosePrimary(draft, shard);
    if (primary === undefined) throw new Error(`no member can hold shard ${shard}`);
    draft.setPrimary(shard, primary.name, { kind: "first" });
    const standby = chooseRecipient(draft, shard, primary.name);
    if (standby !== undefined) draft.setStandby(shard, standby.name, { kind: "first" });
  }
}

/** True if the last epoch is old enough and all members with copies are alive. */
function isCalm(draft: Draft): boolean {
  const { epochAtMs, nowMs, policy } = draft.situation;
  if (epochAtMs !== undefined && nowMs - epochAtMs < policy.moveIntervalMs) return false;
  return [...draft.members.values()].every(({ state, name }) => state === "alive" || draft.copies(name) === 0);
}

/** Returns the primaries that operators have pinned. The epochs contain them, so every process knows them. */
export function pinsOf(assignment: Assignment | undefined): ReadonlyMap<number, string> {
  const holders = assignment?.holders ?? [];
  return new Map(holders.flatMap(({ primary, pinned }, shard) => (pinned === true ? [[shard, primary.name]] : [])));
}

/**
 * Assigns shards to trackers of which only names and endpoints are known. There must be at least one, and their names
 * must be distinct.
 */
export function assignShards(epoch: bigint, shards: number, trackers: readonly TrackerMember[]): Assignment {
  const candidates = trackers.map(
    (tracker) => ({ ...tracker, state: "alive", cpus: 1, memoryBytes: 1024 ** 4, hosting: "ready" }) as const,
  );
  const first = nextAssignment({ ...nothingKnown, shards, candidates });
  if (first.kind === "unchanged") throw new RangeError("there is no tracker to hold a shard");
  return { ...first.next, epoch };
}
