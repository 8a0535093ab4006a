/**
 * The record of an evacuation, and how it follows from the remaps. A move finds its remap by an idempotency key, so a
 * leader that reads an outdated record starts no remap twice.
 */

import { hasDriver } from "../api/edge.ts";
import type { BatonError } from "../api/error.ts";
import {
  type Evacuation,
  type EvacuationMove,
  type EvacuationOrder,
  type EvacuationPhase,
  type EvacuationPlan,
  isOpen,
  type MoveState,
  movesIn,
  type PlannedMove,
  parallelDefault,
} from "../api/evacuation.ts";
import { policyToJson } from "../api/policy.ts";
import type { Remap, RemapPhase } from "../api/remap.ts";
import { type Use, useText } from "../api/use.ts";
import type { AddressView } from "../api/views.ts";
import type { IpAddress } from "../flow/address.ts";
import type { Port } from "../flow/port.ts";
import type { PortRange } from "../flow/port-range.ts";
import { isBeforeFlip, isLeaving, obstacleAt } from "./plan.ts";

export interface EvacuationRecord extends Omit<Evacuation, "warnings" | "inUseCause"> {
  /** Version of this record, from 1. It is part of the key in the store. */
  readonly step: number;
  /** Milliseconds since the Unix epoch. */
  readonly storedAtMs: number;
  readonly idempotencyKey: string;
  /** Id of an earlier evacuation of the instance, which this one stops. */
  readonly replaces?: string;
  /** Boot id of the source's agent, if that hosted a tracker when the evacuation began. */
  readonly hostingBoot?: string;
  /** Ids of the drain or the resume that this evacuation undoes, and of its repetitions. See inverse.ts. */
  readonly inverseOf?: readonly string[];
  /** Why the targets of this inverse are not the earlier holders. */
  readonly obstacle?: string;
  /** It is a drain or a resume. */
  readonly drain?: {
    /** The targets need not listen at these. */
    readonly ignorePorts: readonly PortRange[];
    /** The ports of the instance's servers when its drain began. */
    readonly serverPorts: readonly Port[];
    /** It has set the instance's cordon, or as a resume has removed it. */
    readonly changedCordon: boolean;
    /** A user has cordoned the instance since. */
    readonly overruled?: true;
  };
}

/** What the leader knows. */
export interface ProgressFacts {
  /** Undefined if the remap has ended so long ago that it is forgotten. */
  remap(id: string): Remap | undefined;
  /** Faster than {@link remap}. */
  phaseOf(id: string): RemapPhase | undefined;
  remapByKey(idempotencyKey: string): Remap | undefined;
  address(address: IpAddress): AddressView | undefined;
  openRemapsOf(address: IpAddress): readonly Remap[];
  usesOf(instance: string): readonly Use[];
  freeLinkCount(): number;
  /** Whether the instance's agent writes rules for each address, as those of version 0.7.0 and older do. */
  hasRulesPerAddress(instance: string): boolean;
}

/** Keeps a record with the maximum number of failed moves below the size of a value in the store. */
const errorCharactersMax = 500;
/** An agent with rules for each address writes so many in about a second, and does nothing else meanwhile. */
const parallelOfOlderAgents = 50;
/** An evacuation that could have started a remap for this long, and did not, is not resumed. */
export const idleMaxMs = 3_600_000;

const stateInPhase: Readonly<Record<RemapPhase, MoveState>> = {
  preparing: "switching",
  arming: "switching",
  switching: "switching",
  aborting: "switching",
  draining: "draining",
  finalizing: "draining",
  completed: "completed",
  aborted: "failed",
};

/** The record before its first write. */
export function beginEvacuation(
  { source, policy, parallel, requestedBy, idempotencyKey }: EvacuationOrder,
  plan: EvacuationPlan,
  id: string,
  nowMs: number,
): EvacuationRecord {
  const waiting = plan.moves.map((move): EvacuationMove => ({ ...move, state: "waiting" }));
  const adopted = plan.underWay.map((remap): EvacuationMove => ({ ...moveOf(remap), adopted: true }));
  const moves = [...adopted, ...waiting];
  const times = { startedAtMs: nowMs, storedAtMs: nowMs };
  const more = { ...times, ...(plan.undo && { undo: plan.undo }) };
  return { id, step: 0, source, phase: phaseOf(moves), requestedBy, idempotencyKey, parallel, policy, moves, ...more };
}

/** A drain starts fewer moves at once if a provider limits the calls of its driver, or if they would block an older agent. */
export function parallelOf(
  { source, drain, parallel }: EvacuationOrder,
  { moves }: EvacuationPlan,
  facts: ProgressFacts,
): number {
  if (drain === undefined) return parallel;
  if (moves.some(({ address }) => hasDriver(facts.address(address)?.edge))) return Math.min(parallel, parallelDefault);
  const instances = [
    source,
    ...moves.flatMap(({ address, target }) => [facts.address(address)?.instance ?? source, target]),
  ];
  return instances.some((name) => facts.hasRulesPerAddress(name))
    ? Math.min(parallel, parallelOfOlderAgents)
    : parallel;
}

export function evacuationOf(record: EvacuationRecord): Evacuation {
  const {
    step: _step,
    storedAtMs: _stored,
    idempotencyKey: _key,
    replaces: _replaces,
    hostingBoot: _boot,
    drain: _drain,
    inverseOf: _inverseOf,
    obstacle: _obstacle,
    ...evacuation
  } = record;
  return evacuation;
}

/**
 * Whether an instance hosts no shards because of its newest evacuation. After the evacuation that lasts until the instance
 * has an address again, or its agent restarts. After a drain it lasts as long as the cordon.
 * `boot` is undefined while the leader has not heard from the agent.
 */
export function keepsShardsAway(
  record: EvacuationRecord,
  boot: string | undefined,
  hasAddresses: boolean,
  isCordoned: boolean,
): boolean {
  if (record.hostingBoot === undefined || record.undo || record.phase === "stopped") return false;
  if (record.drain !== undefined) return isCordoned;
  return isOpen(record) || (!hasAddresses && (boot === undefined || boot === record.hostingBoot));
}

/** The idempotency key of a move's remap. */
export function keyOfMove({ id }: Evacuation, { address }: PlannedMove): string {
  return `evacuation.${id}.${address}`;
}

/** Whether an order with the key of this evacuation is of the same kind, and about the same instance. */
export function isRepeatOf({ source, undo, drain }: EvacuationRecord, order: EvacuationOrder): boolean {
  return source === order.source && undo === order.undo && (drain === undefined) === (order.drain === undefined);
}

/** Whether the evacuation will do all that this order asks for, so that it can take the place of a new one. */
export function covers(running: Evacuation, order: EvacuationOrder, plan: EvacuationPlan): boolean {
  const targets = new Map(movesIn("waiting", running).map(({ address, target }) => [address, target]));
  const followed = new Set(running.moves.map(({ remap }) => remap));
  return (
    order.drain === undefined &&
    running.parallel === order.parallel &&
    JSON.stringify(policyToJson(running.policy)) === JSON.stringify(policyToJson(order.policy)) &&
    plan.moves.every(({ address, target }) => targets.get(address) === target) &&
    plan.underWay.every(({ id }) => followed.has(id))
  );
}

/** Updates the moves from their remaps. Returns the same object if nothing has changed. */
export function observe(record: EvacuationRecord, facts: ProgressFacts): EvacuationRecord {
  return withMoves(
    record,
    record.moves.map((move) => observeMove(record, move, facts)),
  );
}

function observeMove(record: EvacuationRecord, move: EvacuationMove, facts: ProgressFacts): EvacuationMove {
  if (move.state === "completed" || move.state === "failed") return move;
  const phase = move.remap === undefined ? undefined : facts.phaseOf(move.remap);
  if (phase !== undefined && stateInPhase[phase] === move.state) return move;
  const remap = move.remap === undefined ? facts.remapByKey(keyOfMove(record, move)) : facts.remap(move.remap);
  if (remap !== undefined) return { ...move, ...moveOf(remap) };
  if (move.remap === undefined) return move;
  const holder = facts.address(move.address)?.instance;
  const hasMoved = move.state === "draining" || (holder === record.source) === (record.undo === true);
  if (hasMoved) return { ...move, state: "completed" };
  const message = `remap ${move.remap} has ended, and ${move.address} is at ${holder}`;
  return failed(move, { code: "ADDRESS_BUSY", message });
}

/** Returns the same object if the moves are the same objects. */
export function withMoves(record: EvacuationRecord, moves: readonly EvacuationMove[]): EvacuationRecord {
  if (moves.every((move, index) => move === record.moves[index])) return record;
  return { ...record, moves, phase: isOpen(record) ? phaseOf(moves) : record.phase };
}

/** The last record of an evacuation whose moves have all ended. A move has failed if its address has gone back since. */
export function concluded(record: EvacuationRecord, facts: ProgressFacts): EvacuationRecord {
  // An inverse has done its work when the addresses have arrived. Later moves don't bring the undone step back.
  if (isOpen(record) || record.phase === "stopped" || record.inverseOf !== undefined) return record;
  const uses = record.undo ? [] : facts.usesOf(record.source);
  const faultOf = ({ address }: PlannedMove): string | undefined => {
    const holder = facts.address(address)?.instance ?? record.source;
    if (record.undo) return holder === record.source ? undefined : `${address} has moved on to ${holder}`;
    const use = uses.find((one) => one.address === address);
    return use && useText(use);
  };
  const moves = record.moves.map((move) => {
    const message = move.state === "completed" ? faultOf(move) : undefined;
    return message === undefined ? move : failed(move, { code: "ADDRESS_BUSY", message });
  });
  return { ...record, moves, phase: phaseOf(moves), ...(uses[0] && { inUse: useText(uses[0]) }) };
}

/** The waiting moves whose turn has come. They begin in batches, so that they take their steps together (SPEC V40). */
export function dueMoves(record: EvacuationRecord, facts: ProgressFacts): readonly EvacuationMove[] {
  if (record.phase !== "moving") return [];
  // The remaps that an inverse takes back must first abort, or finish their switch.
  const waiting = movesIn("waiting", record).filter(({ address }) => !record.inverseOf || !isUnderWay(address, facts));
  const free = Math.max(0, record.parallel - movesIn("switching", record).length);
  return free >= Math.min(waiting.length, record.parallel / 2)
    ? withinLinks(record, waiting.slice(0, free), facts)
    : [];
}

/**
 * An address that returns needs a new link before the remap that took it away releases the old one. So if links are short, moves wait
 * for those that the moves before them release. If none will, the moves begin and are refused.
 */
function withinLinks(
  record: EvacuationRecord,
  due: readonly EvacuationMove[],
  facts: ProgressFacts,
): readonly EvacuationMove[] {
  let left = facts.freeLinkCount();
  const fitting = due.filter(({ address, target }) => {
    left -= 1 + facts.openRemapsOf(address).filter(({ source }) => source !== target).length;
    return left >= 0;
  });
  if (fitting.length > 0 || due.length === 0) return fitting;
  const mayRelease = ({ address, target, state }: EvacuationMove): boolean =>
    state !== "waiting" && state !== "failed" && facts.openRemapsOf(address).some(({ source }) => source === target);
  return record.moves.some(mayRelease) ? [] : due;
}

/** Whether a remap of the address has begun, and neither drains nor has ended. */
export function isUnderWay(address: IpAddress, facts: ProgressFacts): boolean {
  return facts.openRemapsOf(address).some(({ phase }) => stateInPhase[phase] === "switching");
}

/**
 * The move after its turn, if it needs no remap of its own: somebody else may have moved or removed the address since
 * the plan was made. Undefined: its remap is to start.
 */
export function withoutRemap(source: string, move: EvacuationMove, facts: ProgressFacts): EvacuationMove | undefined {
  const view = facts.address(move.address);
  if (view === undefined) return { ...move, state: "completed" };
  const open = facts.openRemapsOf(move.address);
  const isHeld = view.instance === source;
  // An undo brings the address to the instance.
  if (move.target === source) {
    // A remap that once brought the address may still drain.
    const coming = open.find((remap) => remap.target === source && isLeaving(remap) && (isHeld || isBeforeFlip(remap)));
    return coming ? moveOf(coming) : isHeld ? { ...move, state: "completed" } : undefined;
  }
  const obstacle = obstacleAt(source, [view], open);
  if (obstacle !== undefined) return failed(move, obstacle.error);
  const other = open.find((remap) => remap.source === source && isLeaving(remap) && (!isHeld || isBeforeFlip(remap)));
  if (other !== undefined) return moveOf(other);
  return isHeld ? undefined : { ...move, target: view.instance, state: "completed" };
}

export function moveOf({ id, address, target, phase, error }: Remap): EvacuationMove {
  const move = { address, target, remap: id, state: stateInPhase[phase] };
  return move.state === "failed" && error !== undefined ? failed(move, error) : move;
}

export function failed(move: EvacuationMove, { code, message }: BatonError): EvacuationMove {
  return { ...move, state: "failed", error: { code, message: message.slice(0, errorCharactersMax) } };
}

export function hasWaitingMoves(evacuation: Evacuation): boolean {
  return evacuation.phase === "moving" && movesIn("waiting", evacuation).length > 0;
}

export function stopped(record: EvacuationRecord, stopReason: string): EvacuationRecord {
  return { ...record, phase: "stopped", stopReason };
}

export function replacedBy({ id }: Evacuation): string {
  return `evacuation ${id} has replaced it`;
}

/**
 * Why a new leader must not resume this evacuation. Its replacement may have been stored just before a crash. Or a version
 * that knows no evacuations has led for so long that nobody expects the addresses to move any more.
 */
export function reasonNotToResume(
  record: EvacuationRecord,
  all: readonly EvacuationRecord[],
  nowMs: number,
): string | undefined {
  if (!hasWaitingMoves(record)) return undefined;
  const next = all.find(({ replaces }) => replaces === record.id);
  if (next !== undefined) return replacedBy(next);
  const isIdle = movesIn("switching", record).length === 0 && nowMs - record.storedAtMs > idleMaxMs;
  return isIdle ? "no coordinator has worked on it for more than an hour" : undefined;
}

export function phaseOf(moves: readonly EvacuationMove[]): EvacuationPhase {
  const states = new Set(moves.map(({ state }) => state));
  if (states.has("waiting") || states.has("switching")) return "moving";
  if (states.has("draining")) return "draining";
  return states.has("failed") ? "failed" : "completed";
}
