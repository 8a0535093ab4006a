/** Chooses the copy that a member hands over to another one. */
import { joinsHosts, sharesZone } from "./candidate.ts";
import { hasRoom, isOverloaded, least, ratio } from "./choice.ts";
import type { Draft } from "./draft.ts";

export interface ShardCriteria {
  /** Excludes shards that would have both copies in one zone after the move. */
  readonly keepsZones: boolean;
  /** Minimum time since the shard's last move. */
  readonly restMs: number;
  /** Minimum time before a copy returns to the member that lost it. */
  readonly returnMs?: number;
}

/**
 * Returns the shard that should move from `from` to `to` first, by the shards' order of members; undefined if none can
 * move.
 */
export function shardToMove(draft: Draft, from: string, to: string, criteria: ShardCriteria): number | undefined {
  const recipient = draft.members.get(to);
  const donor = draft.members.get(from);
  if (recipient === undefined || donor === undefined || from === to) return undefined;
  if (!draft.accepts(recipient) || !hasRoom(draft, to, "copies")) return undefined;
  const movable: { readonly shard: number; readonly mixes: boolean; readonly swaps: number; readonly rank: number }[] =
    [];
  for (let shard = 0; shard < draft.shards; shard++) {
    if (!draft.holds(from, shard) || draft.holds(to, shard) || !draft.isSettled(shard)) continue;
    if (draft.restedMs(shard) < criteria.restMs || returnsEarly(draft, shard, to, criteria)) continue;
    const isPrimary = draft.primaryOf(shard) === from;
    // That primary may be the cause of the load. overload.ts chooses the ones that move.
    if (isPrimary && isOverloaded(draft, from)) continue;
    const other = draft.members.get((isPrimary ? draft.standbyOf(shard) : draft.primaryOf(shard)) ?? "");
    if (other === undefined || (isPrimary && (draft.isPinnedTo(from, shard) || other.hosting === "draining"))) continue;
    if (joinsHosts(donor, recipient, other)) continue;
    const mixes = sharesZone(recipient, other) && !sharesZone(donor, other);
    if (mixes && criteria.keepsZones) continue;
    movable.push({
      shard,
      mixes,
      swaps: swapCost(draft, from, other.name, isPrimary),
      rank: draft.ranks(shard).get(to) ?? 0,
    });
  }
  return least(movable, ({ mixes, swaps, rank }) => [Number(mixes), swaps, rank])?.shard;
}

function returnsEarly({ situation }: Draft, shard: number, to: string, { returnMs = 0 }: ShardCriteria): boolean {
  const former = situation.formerHolders.get(shard);
  return former?.name === to && situation.nowMs - former.untilMs < returnMs;
}

/**
 * Rates the effect of a move on the distribution of the primaries: 0 improves it, 1 does not change it, 2 makes it
 * worse.
 */
function swapCost(draft: Draft, from: string, standby: string, isPrimary: boolean): number {
  if (!isPrimary) return 1;
  if (!hasRoom(draft, standby, "primaries")) return 2;
  return ratio(draft, from, "primaries") > 1 ? 0 : 2;
}
