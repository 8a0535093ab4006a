/**
 * The switch. It is make-before-break: each path is complete before packets use it, and is removed only when no packet
 * needs it any more (SPEC.md, O1 to O6).
 *
 * Once the edge has flipped, nothing is rolled back and nothing times out: the remap waits for what is missing, and reports it. There
 * is no store write between the gateways' acknowledgements and the order to the source: the stages `return` and `barrier`
 * are stored only if they last. A leader that finds stage `flip` in the store therefore can't know whether the source
 * already has its orders. Until all gateways have answered, it sends nothing to the source, the target and the other owners
 * (see {@link isHeldBack}).
 */

import { type AddressRemaps, placementOf, remapsInForce } from "./address-remaps.ts";
import { noteBypass } from "./bypass.ts";
import {
  barrierWaits,
  edgeWaits,
  faultOf,
  markPositions,
  returnWaits,
  settleWaits,
  sourceReturnWaits,
} from "./checklist.ts";
import { noteClients } from "./clients.ts";
import { edgeOf } from "./edges/edges.ts";
import { onlyEndsRelay } from "./entry.ts";
import { measure } from "./figures.ts";
import { observeFlip } from "./flip.ts";
import { hasReached } from "./phase.ts";
import {
  type EndOutcome,
  type RemapRecord,
  type RemapState,
  type SwitchStage,
  switchBarrierId,
  type Wait,
} from "./record.ts";
import { mayRetireInDrain } from "./retirement.ts";
import {
  amend,
  awaiting,
  type Context,
  type Effect,
  type EventOf,
  enter,
  passTo,
  type StateIn,
  type Step,
  stay,
  store,
  waitedMs,
} from "./transition.ts";
import { isUnheard } from "./world.ts";

type Switching = StateIn<"switching">;

/** A stage that lasts this long is stored, so that the next leader need not hold its nodes back. */
const unstoredMaxMs = 200;

export function observeSwitching(before: Switching, _event: EventOf<"observed">, context: Context): Step {
  const state = noteClients(noteBypass(before, context), context);
  const { later } = context.view;
  if (later.settled) return overtaken(state, context);
  // The later remap was armed at every gateway, so they all have had this flip. It needs the nodes that are held back.
  if (later.exists && holdsBack(state)) return enter(state, { kind: "switching", stage: "return" }, context);
  const troubled = noteTrouble(hasReached(state.record.phase, "return") ? measure(state, context) : state, context);
  if (later.exists)
    return stay(awaiting(troubled, [{ node: later.holder, what: "to take over the address", kind: "node" }], context));
  const { stage } = state.record.phase;
  if (stage === "flip") return observeFlip(troubled, context);
  const measured = stage === "return" ? measureSwitch(troubled, context) : troubled;
  const arriving = stage === "return" ? arrivalWaits(state, context) : [];
  const waiting = awaiting(measured, [...stageWaits[stage](measured, context.view), ...arriving], context);
  if (waiting.live.waits.length === 0) return nextStage(waiting, stage, context);
  if (stage === "retire" && mayRetireInDrain(waiting, context))
    return afterSwitch(waiting, context, { sourceRetiring: true });
  if (waiting.live.unstored && waitedMs(waiting, context) >= unstoredMaxMs) return store(waiting);
  return stay(waiting, stage === "barrier" ? switchBarrier(waiting, context) : []);
}

type AfterFlip = Exclude<SwitchStage, "flip">;

const stageWaits: Readonly<Record<AfterFlip, (state: RemapState, view: Context["view"]) => readonly Wait[]>> = {
  return: returnWaits,
  barrier: barrierWaits,
  settle: settleWaits,
  retire: (state, view) => edgeWaits("retire", state, view),
};

/** A source that is not followed is awaited only while it is connected. After a takeover it gets its time to connect (R18). */
function arrivalWaits({ record }: RemapState, { view, nodesArriving }: Context): readonly Wait[] {
  const mustReset = !record.policy.follow && record.failover === undefined && !onlyEndsRelay(record);
  const isDue = mustReset && nodesArriving === true && isUnheard(view.world, record.source);
  return isDue ? [{ node: record.source, what: "to connect to the new leader", kind: "node" }] : [];
}

function nextStage(state: RemapState, stage: AfterFlip, context: Context): Step {
  switch (stage) {
    case "return":
      return passTo(state, "barrier");
    case "barrier":
      return enter(state, { kind: "switching", stage: "settle" }, context);
    case "settle":
      return enter(state, { kind: "switching", stage: "retire" }, context);
    case "retire":
      return afterSwitch(state, context);
    default:
      return stage satisfies never;
  }
}

function afterSwitch(state: RemapState, context: Context, more: Partial<RemapRecord> = {}): Step {
  const record = placementOf(context.view.remaps);
  const effects: readonly Effect[] = [{ kind: "place", record }, { kind: "store" }];
  if (state.record.policy.follow && !onlyEndsRelay(state.record))
    return enter(state, { kind: "draining", cut: false }, context, more, effects);
  return enter(state, { kind: "finalizing", outcome: outcomeWithoutDrain(state, context) }, context, {}, effects);
}

function outcomeWithoutDrain({ record, live }: RemapState, { view }: Context): EndOutcome {
  if (live.flows.cut > 0) return "cut";
  const isGone = record.failover?.unattended === true && view.world.agents.get(record.source)?.connected !== true;
  return isGone && !onlyEndsRelay(record) ? "source-lost" : "completed";
}

/** A later remap has moved the address on and completed its switch, so this switch is obsolete. */
function overtaken(state: RemapState, context: Context): Step {
  if (!context.view.later.returned && !onlyEndsRelay(state.record))
    return state.record.policy.follow
      ? enter(state, { kind: "draining", cut: false }, context)
      : enter(state, { kind: "finalizing", outcome: outcomeWithoutDrain(state, context) }, context);
  const targetUp = context.view.world.agents.get(state.record.target)?.connected === true;
  return enter(state, { kind: "finalizing", outcome: targetUp ? "completed" : "target-lost" }, context);
}

function measureSwitch(state: RemapState, { view, now }: Context): RemapState {
  const { flipSentMs } = state.live;
  if (state.record.switchMs !== undefined || flipSentMs === undefined) return state;
  if (sourceReturnWaits(state, view).length > 0) return state;
  return { ...state, record: { ...state.record, switchMs: now.monotonicMs - flipSentMs } };
}

function switchBarrier(state: RemapState, { view }: Context): readonly Effect[] {
  const id = switchBarrierId(state.record.id);
  const positions = markPositions(state, view, id);
  const pendingOwners = state.live.waits.some(({ kind }) => kind === "node");
  if (positions.size === 0 || pendingOwners || state.live.barriersPassed.includes(id)) return [];
  return [{ kind: "barrier", id, positions: [...positions.values()].flat() }];
}

/** The flip is sent right after this event, so the measured switch time starts here. */
export function commitSwitching(state: Switching, _event: EventOf<"committed">, { now }: Context): Step {
  if (state.record.phase.stage !== "flip" || state.live.flipSentMs !== undefined) return stay(state);
  return stay(amend(state, { flipSentMs: now.monotonicMs }));
}

export function noteTrouble<S extends RemapState>(state: S, context: Context): S {
  const { trouble: _before, ...live } = state.live;
  const trouble = faultOf(state, context.view);
  return { ...state, live: trouble === undefined ? live : { ...live, trouble } };
}

/**
 * Older owners get the orders of stage `return` when the source has answered, or when the stage is stored. Their replies
 * take the old channel until then, and their work does not delay the source on a host that they share.
 */
export function ownersAfterSource({ record, live }: RemapState): readonly string[] {
  const awaitsSource = live.unstored && live.flipSentMs !== undefined && record.switchMs === undefined;
  return awaitsSource ? record.owners.map(({ owner }) => owner).filter((owner) => owner !== record.source) : [];
}

/** The agent must not get orders yet, because its state may be newer than what this leader read from the store. */
export function isHeldBack(name: string, remaps: AddressRemaps): boolean {
  return remapsInForce(remaps)
    .filter(holdsBack)
    .some(({ record }) => [record.source, record.target, ...record.owners.map(({ owner }) => owner)].includes(name));
}

function holdsBack({ record, live }: RemapState): boolean {
  return (
    live.resumed && record.phase.kind === "switching" && record.phase.stage === "flip" && !edgeOf(record).storesReturn
  );
}
