/**
 * Moves that are not necessary but improve the distribution: shares, loads and zones. Only the first rule that finds
 * something to do is applied.
 *
 * No rule reverts the moves of another: shares have room between their bounds, a member only gets shards if it is below
 * its share and idle, and a member is only relieved if its load is far above that of the others.
 */
import { joinsHosts, sharesZone } from "./candidate.ts";
import { hasRoom, isIdle, isOverloaded, least, ratio, staysBusy, wasOverloaded } from "./choice.ts";
import type { Draft } from "./draft.ts";
import { shardToMove } from "./movable.ts";
import type { MoveReason } from "./move.ts";
import { relieveOfCopies } from "./overload.ts";
import { evenPrimaries } from "./primaries.ts";
import { noShare } from "./share.ts";

export function rebalance(draft: Draft): void {
  for (const rule of [giveExcess, fill, separateZones, relieveOfCopies, evenPrimaries]) {
    rule(draft);
    if (draft.moves.length > 0) return;
  }
}

function giveExcess(draft: Draft): void {
  const from = byRatio(draft, [...draft.members.keys()]).reverse();
  for (const donor of from.filter((name) => draft.shares.copies.has(name))) {
    while (draft.handoffsLeft > 0) {
      const { most } = draft.shares.copies.get(donor) ?? noShare;
      const copies = draft.copies(donor);
      if (copies <= most) break;
      const recipients = byRatio(draft, recipientsBelow(draft, 1)).filter(
        (name) => !wasOverloaded(draft, name) && !staysBusy(draft, name),
      );
      if (!moveOne(draft, [donor], recipients, () => ({ kind: "over-bound", copies, most }))) break;
    }
  }
}

function fill(draft: Draft): void {
  while (draft.handoffsLeft > 0) {
    const recipients = byRatio(draft, recipientsBelow(draft, 1)).filter(
      (name) => draft.copies(name) < leastOf(draft, name) && isIdle(draft, name) && !staysBusy(draft, name),
    );
    const donors = byRatio(draft, [...draft.members.keys()])
      .reverse()
      .filter((name) => ratio(draft, name, "copies") > 1);
    const reasonFor = (to: string): MoveReason => {
      return { kind: "filling", copies: draft.copies(to), least: leastOf(draft, to) };
    };
    if (!moveOne(draft, donors, recipients, reasonFor, true)) return;
  }
}

function separateZones(draft: Draft): void {
  for (let shard = 0; shard < draft.shards && draft.handoffsLeft > 0; shard++) {
    if (!draft.isSettled(shard)) continue;
    const primary = draft.members.get(draft.primaryOf(shard) ?? "");
    const standby = draft.members.get(draft.standbyOf(shard) ?? "");
    if (primary?.zone === undefined || standby === undefined || !sharesZone(primary, standby)) continue;
    const apart = draft
      .recipients()
      .filter((recipient) => !sharesZone(recipient, primary) && !joinsHosts(standby, recipient, primary))
      .filter(({ name }) => hasRoom(draft, name, "copies"));
    const idle = apart.filter(({ name }) => !isOverloaded(draft, name));
    const ranks = draft.ranks(shard);
    const to = least(idle, ({ name }) => [ranks.get(name) ?? 0]);
    if (to !== undefined) draft.setStandby(shard, to.name, { kind: "zone-shared", zone: primary.zone });
  }
}

/** Moves one copy from the first possible donor to the first possible recipient. */
function moveOne(
  draft: Draft,
  donors: readonly string[],
  recipients: readonly string[],
  reasonFor: (to: string) => MoveReason,
  keepsZones = false,
): boolean {
  for (const to of recipients)
    for (const from of donors) {
      const shard = shardToMove(draft, from, to, { keepsZones, restMs: 0 });
      if (shard === undefined) continue;
      draft.moveCopy(shard, from, to, reasonFor(to));
      return true;
    }
  return false;
}

function recipientsBelow(draft: Draft, part: number): string[] {
  return draft
    .recipients()
    .map(({ name }) => name)
    .filter((name) => ratio(draft, name, "copies") < part);
}

/** Sorts members by the part of their share that they have, lowest first. */
function byRatio(draft: Draft, names: readonly string[]): string[] {
  return names.toSorted((a, b) => ratio(draft, a, "copies") - ratio(draft, b, "copies"));
}

function leastOf(draft: Draft, name: string): number {
  return (draft.shares.copies.get(name) ?? noShare).least;
}
