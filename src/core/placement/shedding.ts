/**
 * Empties members that their application has overloaded. That load does not follow the shards, so such a member keeps only
 * what no less loaded member can take.
 */
import { type Candidate, joinsHosts, sharesZone } from "./candidate.ts";
import { chooseRecipient, isLessBusy, isOverloaded } from "./choice.ts";
import type { Draft } from "./draft.ts";
import { isShedding } from "./load-history.ts";
import type { MoveReason } from "./move.ts";
import { overloadOf } from "./overload.ts";

interface Shedder {
  readonly name: string;
  readonly reason: MoveReason;
  readonly recipients: readonly Candidate[];
}

/** A swap copies nothing, so all primaries move in one epoch. */
export function shedPrimaries(draft: Draft): void {
  for (const { name, reason, recipients } of sheddersOf(draft))
    for (let shard = 0; shard < draft.shards; shard++) {
      if (draft.primaryOf(shard) !== name || draft.isPinnedTo(name, shard) || !draft.isSettled(shard)) continue;
      if (recipients.some((recipient) => recipient.name === draft.standbyOf(shard))) draft.swap(shard, reason);
    }
}

/** First gives each remaining primary a standby that can take over, and then moves the member's own standbys. */
export function shedCopies(draft: Draft): void {
  const shedders = sheddersOf(draft);
  for (const holderOf of ["primaryOf", "standbyOf"] as const)
    for (const shedder of shedders)
      for (let shard = 0; shard < draft.shards && draft.handoffsLeft > 0; shard++)
        if (draft[holderOf](shard) === shedder.name) replaceStandby(draft, shard, shedder);
}

function replaceStandby(draft: Draft, shard: number, { name, reason, recipients }: Shedder): void {
  const primary = draft.members.get(draft.primaryOf(shard) ?? "");
  const standby = draft.members.get(draft.standbyOf(shard) ?? "");
  if (primary?.state !== "alive" || standby?.state !== "alive" || draft.isPinnedTo(name, shard)) return;
  if (!draft.isSettled(shard) || !draft.isCaughtUp(primary.name, shard)) return;
  const keepingZones = recipients
    .filter((one) => !joinsHosts(standby, one, primary))
    .filter((one) => !sharesZone(one, primary) || sharesZone(standby, primary));
  const recipient = chooseRecipient(draft, shard, primary.name, keepingZones);
  if (recipient !== undefined) draft.setStandby(shard, recipient.name, reason);
}

function sheddersOf(draft: Draft): readonly Shedder[] {
  const { loads } = draft.situation;
  return [...draft.members.keys()]
    .filter((name) => isShedding(loads, name))
    .map((name) => ({
      name,
      reason: { ...overloadOf(draft, name), applicationOf: name },
      recipients: draft
        .recipients()
        .filter((other) => !isOverloaded(draft, other.name) && !isShedding(loads, other.name))
        .filter((other) => isLessBusy(draft, other.name, name)),
    }));
}
