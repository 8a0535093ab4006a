/** Events and effects of the phase machine, and the helpers that its transitions share. */

import type { BatonError, ErrorCode } from "../api/error.ts";
import type { RemapPhase } from "../api/remap.ts";
import type { RemapOrder } from "../api/requests.ts";
import type { AddressRecord } from "../inventory/inventory.ts";
import type { ShardPosition } from "../node/state.ts";
import type { DriverReport, PhaseState, RemapLive, RemapRecord, RemapState, SwitchStage, Wait } from "./record.ts";
import type { View } from "./waits.ts";

export type RemapEvent =
  /** A node reported a change, or time has passed. */
  | { readonly kind: "observed" }
  /** The record is stored. What depends on it is sent right after this event. */
  | { readonly kind: "committed" }
  | { readonly kind: "barrier"; readonly id: string; readonly passed: true }
  | { readonly kind: "barrier"; readonly id: string; readonly passed: false; readonly message: string }
  /** Number of the source's flows in the trackers. */
  | { readonly kind: "counted"; readonly flows: number }
  /** The event stream names the target as the only owner of the address's flows. */
  | { readonly kind: "owned" }
  /** What the driver of the edge has achieved so far. */
  | { readonly kind: "driven"; readonly report: DriverReport }
  | { readonly kind: "abort"; readonly by: string; readonly cut?: true }
  | { readonly kind: "cut"; readonly by: string }
  | { readonly kind: "release"; readonly by: string }
  | Extract<RemapOrder, { readonly kind: "deadline" | "share" | "cut-some" }>;

/**
 * Actions for the coordinator. All are idempotent. Nothing that depends on the record happens before `store` has
 * succeeded.
 */
export type Effect =
  /** Store the record, then send `committed` and act on the record. */
  | { readonly kind: "store" }
  /** Store the address's new holder together with the record. */
  | { readonly kind: "place"; readonly record: AddressRecord }
  /** Ask the trackers to apply these positions; they answer with event `barrier`. */
  | { readonly kind: "barrier"; readonly id: string; readonly positions: readonly ShardPosition[] }
  /** Ask the trackers for the number of the source's flows; they answer with event `counted`. */
  | { readonly kind: "count" }
  /** Publish the new owner on the event stream; answered by event `owned`. */
  | { readonly kind: "own" }
  /** Have the driver of the edge move the address; answered by events `driven`. */
  | { readonly kind: "drive" }
  /** Start a new remap that moves the address back. */
  | { readonly kind: "remap-back"; readonly by: string };

export interface Step {
  readonly state: RemapState;
  readonly effects: readonly Effect[];
  /** Why the operator's command is refused. */
  readonly refusal?: BatonError;
}

export interface Now {
  /** Milliseconds since the Unix epoch; for records. */
  readonly wallMs: number;
  /** For bounds and measurements. */
  readonly monotonicMs: number;
}

/** Time limits for the phases before the flip, and for a silent source during the drain; milliseconds. */
export interface Bounds {
  readonly preparingMs: number;
  readonly armingMs: number;
  /** How long the source of a draining remap may be silent before its connections count as lost. */
  readonly sourceLostMs: number;
  /** The same after a failover. Default: `sourceLostMs`. */
  readonly failoverLostMs?: number;
  /**
   * Time that the trackers have to apply the snapshot once nothing else is missing; absent: no limit. No limit is safe,
   * because the remap waits in `preparing`, where nothing has changed yet and no packet is delayed.
   */
  readonly trackersMs?: number | undefined;
}

export interface Context {
  readonly view: View;
  readonly now: Now;
  readonly bounds: Bounds;
  /** The leader is so new that healthy nodes may not have connected yet. */
  readonly nodesArriving?: boolean;
}

export type EventOf<K extends RemapEvent["kind"]> = Extract<RemapEvent, { readonly kind: K }>;

/** A state whose record is in phase P. */
export interface StateIn<P extends RemapPhase> extends RemapState {
  readonly record: RemapRecord & { readonly phase: Extract<PhaseState, { readonly kind: P }> };
}

export type Transition<P extends RemapPhase, K extends RemapEvent["kind"]> = (
  state: StateIn<P>,
  event: EventOf<K>,
  context: Context,
) => Step;

export function stay(state: RemapState, effects: readonly Effect[] = []): Step {
  return { state, effects };
}

export function refused(state: RemapState, code: ErrorCode, message: string): Step {
  return { state, effects: [], refusal: { code, message } };
}

/** Returns the next version of the record, which includes the current measurements. */
function revise(state: RemapState, change: Partial<RemapRecord>): RemapState {
  const { flows, traffic, counts } = state.live;
  return { ...state, record: { ...state.record, flows, traffic, counts, ...change, step: state.record.step + 1 } };
}

/** Stores the record within its phase, and keeps the waits. */
export function store(state: RemapState, change: Partial<RemapRecord> = {}): Step {
  const { unstored: _unstored, ...live } = state.live;
  return { state: revise({ ...state, live }, change), effects: [{ kind: "store" }] };
}

/** Goes on to a stage of the switch without a new version of the record. */
export function passTo(state: RemapState, stage: SwitchStage): Step {
  const record = { ...state.record, phase: { kind: "switching", stage } } as const;
  return stay({ record, live: { ...atStart(state.live), unstored: true } });
}

export function enter(
  state: RemapState,
  phase: PhaseState,
  { now }: Context,
  more: Partial<RemapRecord> = {},
  effects: readonly Effect[] = [{ kind: "store" }],
): Step {
  const sameKind = state.record.phase.kind === phase.kind;
  const phaseAtMs = sameKind ? state.record.phaseAtMs : { ...state.record.phaseAtMs, [phase.kind]: now.wallMs };
  const startsDeadline = !sameKind && phase.kind === "draining" && state.record.policy.deadlineMs !== undefined;
  const timed = startsDeadline ? amend(state, { drainStartMs: now.monotonicMs }) : state;
  const revised = revise(timed, { ...more, phase, phaseAtMs, ...(startsDeadline && { drainedMs: 0 }) });
  return { state: { ...revised, live: atStart(revised.live) }, effects };
}

function atStart(live: RemapLive): RemapLive {
  const { enteredMs: _entered, quiet: _quiet, barrierTrouble: _trouble, unstored: _unstored, ...kept } = live;
  const { tableWaitSinceMs: _since, ...lasting } = kept;
  return { ...lasting, waits: [], resumed: false };
}

export function amend<S extends RemapState>(state: S, change: Partial<RemapLive>): S {
  return { ...state, live: { ...state.live, ...change } };
}

/** Replaces the list of waits. A wait that was in the list before keeps its start time. */
export function awaiting(state: RemapState, waits: readonly Wait[], { now }: Context): RemapState {
  const known = new Map(state.live.waits.map((wait) => [keyOf(wait), wait]));
  const dated = waits.map((wait) => {
    const before = known.get(keyOf(wait));
    const end = wait.forMs === undefined ? {} : { endMs: before?.endMs ?? now.monotonicMs + wait.forMs };
    return { ...wait, ...end, sinceMs: before?.sinceMs ?? now.wallMs };
  });
  const left = dated.filter(({ endMs }) => endMs === undefined || now.monotonicMs < endMs);
  return amend(state, { waits: left, enteredMs: state.live.enteredMs ?? now.monotonicMs });
}

function keyOf(wait: Wait): string {
  return `${wait.kind} ${wait.node}`;
}

export function waitedMs(state: RemapState, { now }: Context): number {
  return now.monotonicMs - (state.live.enteredMs ?? now.monotonicMs);
}
