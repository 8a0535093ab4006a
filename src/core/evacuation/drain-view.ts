/** What the view of an instance says about its drain or its resume. */

import { type EvacuationMove, isOpen } from "../api/evacuation.ts";
import type { ClientEvidence } from "../api/maintenance.ts";
import type { InstanceView } from "../api/views.ts";
import { isFailing } from "../clients/judgement.ts";
import type { IpAddress } from "../flow/address.ts";
import { type PortRange, portsOutside } from "../flow/port-range.ts";
import type { AddressRemaps } from "../remap/address-remaps.ts";
import { clientEvidenceOf } from "../remap/client-evidence.ts";
import type { World } from "../remap/world.ts";
import { isOwnRequest } from "./drain.ts";
import type { EvacuationRecord } from "./progress.ts";
import { notUndone } from "./undo.ts";

export interface CurrentDrain {
  /** A drain of the instance has not been undone. */
  readonly isDrain: boolean;
  /** The addresses that it or the resume after it has moved, each with those moves. */
  readonly moves: ReadonlyMap<IpAddress, readonly EvacuationMove[]>;
  readonly ignorePorts: readonly PortRange[];
  /** The instance is resumed, and the moves have ended. This is when its command has read their outcome, by the wall clock. */
  readonly overAtMs?: number;
  /** That time has passed. Only clients that still fail concern a repeated resume. */
  readonly isOver?: true;
}

/** A command may ask for the outcome of a resume this long after the last remap has ended. */
const readingMs = 10_000;

/** `own`: the instance's evacuations, oldest first. */
export function currentDrainOf(own: readonly EvacuationRecord[]): CurrentDrain | undefined {
  const drains = notUndone(own).filter(({ drain }) => drain !== undefined);
  // A repeated resume moves nothing, so it is judged by the moves of the first one.
  const resumes = own.slice(own.findLastIndex((one) => !one.undo || one.drain === undefined) + 1);
  const records = [...drains, ...resumes];
  const newest = records.at(-1)?.drain;
  if (newest === undefined) return undefined;
  const all = records.flatMap((one) => one.moves);
  const moves = Map.groupBy(all, ({ address }) => address);
  const isDrain = drains.length > 0;
  // A resume stores the ports that only the former holders served. Its repetition does not find them again.
  const ignorePorts = [...newest.ignorePorts, ...resumes.flatMap(({ drain }) => drain?.ignorePorts ?? [])];
  const hasEnded = !isDrain && !resumes.some(isOpen);
  const lastMs = Math.max(0, ...resumes.flatMap((one) => (one.moves.length > 0 ? one.storedAtMs : [])));
  return { isDrain, moves, ignorePorts, ...(hasEnded && { overAtMs: lastMs + readingMs }) };
}

/** Returns the same object if nothing has changed. */
export function currentDrainAt(nowMs: number, drain: CurrentDrain): CurrentDrain {
  return drain.isOver || drain.overAtMs === undefined || nowMs < drain.overAtMs ? drain : { ...drain, isOver: true };
}

/** A drain, or the evacuation at a shutdown. Its repetitions belong to it. */
export interface HostDrain {
  readonly id: string;
  readonly remaps: ReadonlySet<string>;
  readonly isShutdown: boolean;
  /** When its newest record was stored, by the wall clock. */
  readonly storedAtMs: number;
}

/** Undefined from the start of a resume or an inverse on. `own`: the instance's evacuations, oldest first. */
export function hostDrainOf(own: readonly EvacuationRecord[]): HostDrain | undefined {
  const sinceInverse = own.slice(own.findLastIndex(({ inverseOf, undo }) => inverseOf !== undefined && !undo) + 1);
  const records = notUndone(own).filter(
    (one) => sinceInverse.includes(one) && (one.drain !== undefined || isOwnRequest(one)),
  );
  const beginsAnew = ({ drain, moves }: EvacuationRecord): boolean =>
    drain?.changedCordon === true || moves.some(({ adopted }) => !adopted);
  const current = records.slice(Math.max(0, records.findLastIndex(beginsAnew)));
  const [first] = current;
  if (first === undefined || own.slice(-1).some((one) => one.undo && isOpen(one))) return undefined;
  const remaps = new Set(current.flatMap(({ moves }) => moves.flatMap(({ remap }) => remap ?? [])));
  const { drain, storedAtMs } = current.at(-1) ?? first;
  return { id: first.id, remaps, isShutdown: drain === undefined, storedAtMs };
}

export interface LeavingFacts {
  readonly isCordoned: boolean;
  /** It holds an address, or is the source of an open remap. */
  readonly isInUse: boolean;
  /** A remap of the drain has given the host up, with its connections. */
  readonly wasLost: boolean;
  /** By the wall clock. Undefined if this leader has never heard its agent. */
  readonly lastSeenMs: number | undefined;
}

/** A shutdown sets no cordon. An agent that is still heard this long after such a drain is in service again. */
const shutdownMs = 120_000;

/** Whether it is in order that the instance's agent disconnects (SPEC W20). */
export function isReadyToLeave({ isShutdown, storedAtMs }: HostDrain, facts: LeavingFacts): boolean {
  const { isCordoned, isInUse, wasLost, lastSeenMs = 0 } = facts;
  return !isInUse && !wasLost && (isCordoned || (isShutdown && lastSeenMs < storedAtMs + shutdownMs));
}

export type DrainView = Pick<InstanceView, "drained" | "movedClients" | "drainStatus">;

export function drainViewOf(
  { isDrain, moves, ignorePorts, isOver }: CurrentDrain,
  isCordoned: boolean,
  cluster: { readonly world: World; addressRemaps(address: IpAddress): AddressRemaps | undefined },
): DrainView {
  const movedClients = [...moves].flatMap(([address, own]): ClientEvidence[] => {
    const last = cluster.addressRemaps(address)?.flipped[0];
    if (last === undefined || !own.some(({ remap }) => remap === last.record.id)) return [];
    // A repeated resume has no move to wait for, and no client is judged before the switch is complete.
    if (last.record.phase.kind === "switching")
      return [{ address, target: last.record.target, outcome: "pending", ports: [] }];
    const evidence = clientEvidenceOf(last, cluster.world);
    if (isOver && !isFailing(evidence.outcome)) return [];
    const ports = portsOutside(ignorePorts, evidence.ports);
    return ports.length === 0 && evidence.ports.length > 0 ? [] : [{ ...evidence, ports }];
  });
  return { ...(isDrain && isCordoned && { drained: true }), ...(movedClients.length > 0 && { movedClients }) };
}
