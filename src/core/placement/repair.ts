/**
 * Necessary moves: replaces copies of members that are gone, have failed or are draining, adds missing standbys, separates
 * copies that share a host, and applies pins.
 *
 * Only standbys are copied, and only a limited number at a time. A primary changes by promoting a standby that has
 * caught up. So a shard always has a copy that can answer, as long as one is left.
 */
import { hostOf, sharesHost } from "./candidate.ts";
import { choosePrimary, chooseRecipient } from "./choice.ts";
import type { Draft } from "./draft.ts";
import type { MoveReason } from "./move.ts";
import { isReserve } from "./reserve.ts";

export function repair(draft: Draft): void {
  renewEndpoints(draft);
  const lost = new Map<number, string>();
  for (let shard = 0; shard < draft.shards; shard++) replaceLost(draft, shard, lost);
  for (let shard = 0; shard < draft.shards; shard++) addStandby(draft, shard, lost.get(shard));
  for (let shard = 0; shard < draft.shards; shard++) replaceFailed(draft, shard);
  for (let shard = 0; shard < draft.shards; shard++) drain(draft, shard);
  for (let shard = 0; shard < draft.shards; shard++) separateHosts(draft, shard);
  for (let shard = 0; shard < draft.shards; shard++) applyPin(draft, shard);
}

function renewEndpoints(draft: Draft): void {
  for (const [shard, { primary, standby }] of draft.situation.previous?.holders.entries() ?? []) {
    const isOther = (name: string, endpoint: string): boolean =>
      (draft.members.get(name)?.endpoint ?? endpoint) !== endpoint;
    if (isOther(primary.name, primary.endpoint)) draft.renew(shard, "primary", primary.name);
    if (standby !== undefined && isOther(standby.name, standby.endpoint)) draft.renew(shard, "standby", standby.name);
  }
}

/**
 * Replaces a primary that is gone. Records standbys that are gone in `lost` for {@link addStandby}, which may not be
 * able to replace them yet.
 */
function replaceLost(draft: Draft, shard: number, lost: Map<number, string>): void {
  const standby = draft.standbyOf(shard);
  const isStandbyGone = standby !== undefined && !draft.members.has(standby);
  if (isStandbyGone) lost.set(shard, standby);
  const primary = draft.primaryOf(shard);
  if (primary === undefined || draft.members.has(primary)) return;
  const living = isStandbyGone ? undefined : standby;
  const successor = successorOf(draft, shard, living);
  if (successor === undefined) return;
  const reason =
    successor === living
      ? ({ kind: "promoted", insteadOf: primary, cause: memberLeft(primary) } as const)
      : memberLeft(primary);
  draft.setPrimary(shard, successor, reason);
}

/**
 * Chooses a new primary: a member whose copy has caught up, preferably the standby; otherwise the standby, whose copy
 * lacks least; otherwise a new member.
 */
function successorOf(draft: Draft, shard: number, standby: string | undefined): string | undefined {
  if (standby !== undefined && draft.isCaughtUp(standby, shard)) return standby;
  const complete = [...draft.members.values()].filter(
    ({ name, state }) => state === "alive" && draft.isCaughtUp(name, shard),
  );
  return complete[0]?.name ?? standby ?? choosePrimary(draft, shard)?.name;
}

function addStandby(draft: Draft, shard: number, lost: string | undefined): void {
  const primary = draft.primaryOf(shard);
  if (draft.standbyOf(shard) !== lost || primary === undefined) return;
  const pinned = draft.recipients().find(({ name }) => draft.isPinnedTo(name, shard) && name !== primary);
  const recipient = draft.handoffsLeft > 0 ? (pinned ?? chooseRecipient(draft, shard, primary)) : undefined;
  if (lost === undefined && recipient === undefined) return;
  draft.setStandby(shard, recipient?.name, lost === undefined ? { kind: "standby-missing" } : memberLeft(lost));
}

/** A copy that no other member accepts stays, because its holder may recover. */
function replaceFailed(draft: Draft, shard: number): void {
  const primary = draft.primaryOf(shard) ?? "";
  const cause = failureOf(draft, primary, shard);
  if (cause !== undefined && canTakeOver(draft, shard))
    draft.swap(shard, { kind: "promoted", insteadOf: primary, cause });
  const reason = failureOf(draft, draft.standbyOf(shard) ?? "", shard);
  if (reason === undefined || draft.handoffsLeft === 0) return;
  const recipient = chooseRecipient(draft, shard, draft.primaryOf(shard));
  if (recipient !== undefined || (delaysDrain(draft, shard) && isEnough(draft, shard)))
    draft.setStandby(shard, recipient?.name, reason);
}

function failureOf(draft: Draft, member: string, shard: number): MoveReason | undefined {
  const fault = draft.faultOf(member, shard);
  return fault && { ...fault, member };
}

function canTakeOver(draft: Draft, shard: number): boolean {
  const standby = draft.standbyOf(shard);
  return standby !== undefined && draft.faultOf(standby, shard) === undefined && draft.isCaughtUp(standby, shard);
}

/** A former holder keeps its copy until all assigned ones serve (SPEC H1). */
function delaysDrain(draft: Draft, shard: number): boolean {
  return draft.situation.candidates.some(
    ({ name, hosting, caughtUp }) => hosting === "draining" && caughtUp?.includes(shard) && !draft.holds(name, shard),
  );
}

function drain(draft: Draft, shard: number): void {
  const isDraining = (name: string | undefined): name is string =>
    name !== undefined &&
    draft.members.get(name)?.hosting === "draining" &&
    !(draft.isPinnedTo(name, shard) && isReserve(draft.situation, name));
  const causeOf = (member: string): MoveReason => ({
    kind: isReserve(draft.situation, member) ? "reserve-unneeded" : "member-draining",
    member,
  });
  const primary = draft.primaryOf(shard);
  const standby = draft.standbyOf(shard);
  if (isDraining(primary) && !isDraining(standby) && canTakeOver(draft, shard))
    draft.swap(shard, { kind: "promoted", insteadOf: primary, cause: causeOf(primary) });
  const leaving = draft.standbyOf(shard);
  if (!isDraining(leaving) || draft.handoffsLeft === 0) return;
  const recipient = chooseRecipient(draft, shard, draft.primaryOf(shard));
  if (recipient !== undefined || isEnough(draft, shard)) draft.setStandby(shard, recipient?.name, causeOf(leaving));
}

/**
 * True if the primary's copy is enough: no other member accepts a second one, and the primary is alive, stays, and has
 * caught up.
 */
function isEnough(draft: Draft, shard: number): boolean {
  const primary = draft.members.get(draft.primaryOf(shard) ?? "");
  if (primary?.state !== "alive" || primary.hosting === "draining") return false;
  if (draft.faultOf(primary.name, shard) !== undefined) return false;
  // A suspect member may return soon and then accept the copy.
  const mayTake = [...draft.members.values()].some(
    ({ name, hosting, fault }) => name !== primary.name && hosting === "ready" && fault === undefined,
  );
  return !mayTake && draft.isCaughtUp(primary.name, shard);
}

function separateHosts(draft: Draft, shard: number): void {
  const primary = draft.members.get(draft.primaryOf(shard) ?? "");
  const standby = draft.members.get(draft.standbyOf(shard) ?? "");
  if (primary?.state !== "alive" || standby === undefined || !sharesHost(primary, standby)) return;
  if (draft.handoffsLeft === 0 || !draft.isSettled(shard) || draft.isPinnedTo(standby.name, shard)) return;
  const apart = draft.recipients().filter((recipient) => !sharesHost(recipient, primary));
  const recipient = chooseRecipient(draft, shard, primary.name, apart);
  if (recipient !== undefined) draft.setStandby(shard, recipient.name, { kind: "host-shared", host: hostOf(primary) });
}

function applyPin(draft: Draft, shard: number): void {
  const wanted = draft.situation.pins.get(shard);
  const member = wanted === undefined ? undefined : draft.members.get(wanted);
  if (member === undefined || member.hosting === "draining" || draft.primaryOf(shard) === wanted) return;
  if (member.fault !== undefined) return;
  if (draft.standbyOf(shard) === wanted) {
    if (draft.isSettled(shard)) draft.swap(shard, { kind: "pinned" });
    return;
  }
  if (member.state === "alive" && draft.isSettled(shard) && draft.handoffsLeft > 0)
    draft.setStandby(shard, wanted, { kind: "pinned" });
}

function memberLeft(member: string): { readonly kind: "member-left"; readonly member: string } {
  return { kind: "member-left", member };
}
