/** Balances the primaries, which answer most look-ups: a member with too many of them swaps roles with standbys. */
import { hasRoom, isIdle, isOverloaded, least, ratio } from "./choice.ts";
import type { Draft } from "./draft.ts";
import { noShare } from "./share.ts";

/** A swap copies nothing, and brings one or two members closer to their share. */
export function evenPrimaries(draft: Draft): void {
  const recipients = new Set(draft.recipients().map(({ name }) => name));
  for (let swaps = 0; swaps < draft.situation.policy.swapsMax; swaps++) {
    const found = Array.from({ length: draft.shards }, (_, shard) => shard).filter((shard) => {
      const standby = draft.standbyOf(shard);
      return standby !== undefined && recipients.has(standby) && isWorthwhile(draft, shard);
    });
    const shard = least(found, (it) => [
      ratio(draft, draft.standbyOf(it) ?? "", "primaries"),
      -ratio(draft, draft.primaryOf(it) ?? "", "primaries"),
    ]);
    if (shard === undefined) return;
    const from = draft.primaries(draft.primaryOf(shard) ?? "");
    const to = draft.primaries(draft.standbyOf(shard) ?? "");
    draft.swap(shard, { kind: "primaries-uneven", from, to });
  }
}

function isWorthwhile(draft: Draft, shard: number): boolean {
  const from = draft.primaryOf(shard) ?? "";
  const to = draft.standbyOf(shard) ?? "";
  if (!draft.isSettled(shard) || draft.isPinnedTo(from, shard) || !hasRoom(draft, to, "primaries")) return false;
  if (isOverloaded(draft, from) || !isIdle(draft, to) || ratio(draft, to, "primaries") >= 1) return false;
  const { most } = draft.shares.primaries.get(from) ?? noShare;
  const { least: fewest } = draft.shares.primaries.get(to) ?? noShare;
  if (draft.primaries(from) > most) return true;
  return draft.primaries(to) < fewest && ratio(draft, from, "primaries") > 1;
}
