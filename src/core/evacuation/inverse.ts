/**
 * Plans the inverse of a drain or a resume: the evacuation that restores the holders and the cordon from before it (SPEC V50, V51).
 * The inverse of a drain is stored as a resume, and that of a resume as a drain, so a leader of version 0.7.0 can continue it.
 */
import {
  type DrainTerms,
  type EvacuationMove,
  type EvacuationQuery,
  type PlannedMove,
  skipsIn,
  type UndoOrder,
} from "../api/evacuation.ts";
import type { ClientEvidence } from "../api/maintenance.ts";
import { defaultPolicy } from "../api/policy.ts";
import type { Remap } from "../api/remap.ts";
import { accept, type Result, refuse } from "../api/result.ts";
import type { IpAddress } from "../flow/address.ts";
import { cordoningOf, isOwnRequest } from "./drain.ts";
import { impossible } from "./plan.ts";
import type { EvacuationRecord, ProgressFacts } from "./progress.ts";

type Remaps = Pick<ProgressFacts, "remap">;

/** What the leader knows. */
export interface InverseFacts extends Pick<ProgressFacts, "remap" | "address"> {
  /** The instance is cordoned now. */
  readonly isCordoned: boolean;
  lastMoveOf(address: IpAddress): LastMove | undefined;
}

/** The remap that has brought an address to its holder, and what new clients have met since. */
export interface LastMove extends Pick<ClientEvidence, "outcome"> {
  readonly remap: Remap;
  /** The evacuation that has started it, if one has. */
  readonly startedBy: EvacuationRecord | undefined;
}

export interface Inverse {
  /** The request for which the leader would store such an evacuation. */
  readonly query: EvacuationQuery & { readonly drain: DrainTerms };
  /** Each address with its earlier holder. */
  readonly moves: readonly PlannedMove[];
  /** The addresses whose earlier holder the leader has forgotten. */
  readonly forgotten: readonly IpAddress[];
  readonly changesCordon: boolean;
}

/**
 * The drain or the resume that the order names, with its earlier and later repetitions, oldest first.
 * @param own the instance's evacuations, oldest first
 */
export function repetitionsOf(
  { id, source, isOwn }: UndoOrder,
  own: readonly EvacuationRecord[],
  facts: Remaps,
): Result<readonly EvacuationRecord[]> {
  const named = own.find((one) => one.id === id);
  if (named === undefined) return refuse("UNKNOWN_REMAP", `${source} has no evacuation ${id}`);
  if (named.drain === undefined || named.inverseOf !== undefined)
    return refuse("INVALID_ARGUMENT", `evacuation ${id} is neither a drain nor a resume`);
  const steps = own.filter((one) => one === named || !hasChangedNothing(one, facts));
  const first = steps.findLastIndex(
    (one, index) => index <= steps.indexOf(named) && !repeats(one, steps[index - 1], facts),
  );
  const records = steps.slice(first).filter(({ inverseOf }) => !inverseOf?.includes(id));
  const later = records.slice(records.indexOf(named)).find((one) => !isSameKind(one, named));
  if (later !== undefined)
    return impossible(
      "WRONG_PHASE",
      `${later.requestedBy} has started evacuation ${later.id} of ${source} since`,
      "see what has changed: baton evacuations",
    );
  const foreign = isOwn ? records.find((one) => !isOwnRequest(one) && (one === named || !named.undo)) : undefined;
  if (foreign === undefined) return accept(records);
  return refuse("ACCESS_DENIED", `${source} may not undo evacuation ${foreign.id} of ${foreign.requestedBy}`);
}

function hasChangedNothing({ drain, moves }: EvacuationRecord, facts: Remaps): boolean {
  const own = moves.filter(({ adopted }) => !adopted);
  return !drain?.changedCordon && own.length > 0 && own.every((move) => hasFailedBeforeFlip(move, facts));
}

/** A move also counts as failed if another remap has moved its address, or was about to, when its evacuation ended. */
function hasFailedBeforeFlip({ state, remap }: EvacuationMove, facts: Remaps): boolean {
  return state === "failed" && (remap === undefined || facts.remap(remap)?.phase !== "completed");
}

function isSameKind(one: EvacuationRecord, other: EvacuationRecord): boolean {
  return one.undo === other.undo && [one, other].every(({ drain, inverseOf }) => drain && inverseOf === undefined);
}

/** A step begins anew if it changes the cordon, or moves addresses although the one before it was complete. */
function repeats(later: EvacuationRecord, earlier: EvacuationRecord | undefined, facts: Remaps): boolean {
  if (earlier === undefined || !isSameKind(later, earlier) || later.drain?.changedCordon) return false;
  const wasComplete =
    ["completed", "failed"].includes(earlier.phase) && earlier.moves.every((move) => !hasFailedBeforeFlip(move, facts));
  return !wasComplete || later.moves.every(({ adopted }) => adopted);
}

/** @param records the result of {@link repetitionsOf} */
export function planInverse(
  order: UndoOrder,
  records: readonly EvacuationRecord[],
  facts: InverseFacts,
): Result<Inverse> {
  const { source } = order;
  const ofResume = records.some(({ undo }) => undo);
  const holders = earlierHolders(records, facts);
  const waysOut = [...records];
  if (!ofResume && order.isOwn) {
    const moved = [...holders.keys()].find((address) => hasMovedOn(address, source, facts));
    if (moved !== undefined) return refuse("ACCESS_DENIED", `${source} may not take ${moved} back, which has moved on`);
  }
  for (const address of order.failing.filter((one) => !holders.has(one))) {
    const move = failedMoveOf(address, order, ofResume, facts);
    if (!move.ok) return move;
    if (move.value !== undefined) holders.set(address, move.value.remap.source);
    if (move.value?.startedBy !== undefined) waysOut.push(move.value.startedBy);
  }
  const ignorePorts = [...new Set(waysOut.flatMap(({ drain }) => drain?.ignorePorts ?? []))];
  const changed = cordoningOf(records)?.drain;
  // The way back skips each test that a way out has skipped. It has no checks of a command, no deadline and no cuts.
  const policy = { ...defaultPolicy, ...skipsIn(...waysOut.map((one) => one.policy)) };
  // This file decides what an agent may undo, so the limits of its resume don't apply.
  const drain = { ignorePorts, isOwn: false };
  return accept({
    query: { source, to: [], policy, drain, ...(!ofResume && { undo: true }) },
    moves: [...holders].flatMap(([address, target]) => (target === undefined ? [] : { address, target })),
    forgotten: [...holders].flatMap(([address, target]) => (target === undefined ? address : [])),
    changesCordon: changed !== undefined && !changed.overruled && facts.isCordoned !== ofResume,
  });
}

/** For each address that these records move, the host from which they have moved it last. Undefined: it is forgotten. */
function earlierHolders(records: readonly EvacuationRecord[], facts: InverseFacts): Map<IpAddress, string | undefined> {
  const holders = new Map<IpAddress, string | undefined>();
  for (const { source, undo, moves } of records)
    for (const move of moves) {
      const { address, remap, adopted, state } = move;
      if (remap === undefined || adopted || hasFailedBeforeFlip(move, facts)) continue;
      if (!undo) holders.set(address, source);
      // An address that has left the resumed instance again has no clients there.
      else if (state === "switching" || facts.address(address)?.instance === source)
        holders.set(address, facts.remap(remap)?.source);
    }
  return holders;
}

/** Whether a host other than the drained one has given the address to its holder. */
function hasMovedOn(address: IpAddress, source: string, facts: InverseFacts): boolean {
  const last = facts.lastMoveOf(address)?.remap;
  return last !== undefined && last.source !== source && last.target !== source;
}

/**
 * The remap since which the clients of an address fail. Another command has started it, and its source has served them last.
 * Undefined: the address has gone back already.
 */
function failedMoveOf(
  address: IpAddress,
  { source, isOwn }: UndoOrder,
  ofResume: boolean,
  facts: InverseFacts,
): Result<LastMove | undefined> {
  const isHere = facts.address(address)?.instance === source;
  if (isHere !== ofResume) return accept(undefined);
  const last = facts.lastMoveOf(address);
  if (last === undefined || (ofResume ? last.remap.target : last.remap.source) !== source)
    return refuse("ADDRESS_BUSY", `no known remap has moved ${address} ${ofResume ? "to" : "from"} ${source} last`);
  // Only the holder reports these outcomes, so an agent can't take an address on its own word.
  if (isOwn && !ofResume && last.outcome !== "refused" && last.outcome !== "unanswered")
    return refuse("ACCESS_DENIED", `${source} may not take ${address} back, because its holder reports no failure`);
  return accept(last);
}
