/**
 * The phases `preparing`, `arming` and `aborting`. Until the flip, every failure aborts the remap and restores the
 * previous state.
 */

import type { BatonError } from "../api/error.ts";
import { logCommand } from "../api/log-command.ts";
import { baselineMaxMs } from "../clients/baseline.ts";
import { areSamePorts } from "../flow/port.ts";
import { activeOwners, drainingOwners, holderOf } from "./address-remaps.ts";
import { withNextChannels } from "./channel-fallback.ts";
import {
  armingWaits,
  edgeWaits,
  faultOf,
  linkWaits,
  markPositions,
  preparingWaits,
  provenSize,
  removalWaits,
} from "./checklist.ts";
import { checkWaits, noteChecks } from "./checks.ts";
import { baselineWaits } from "./client-evidence.ts";
import { noteClientPorts } from "./clients.ts";
import { companionError, companionWaits } from "./companions.ts";
import { type RemapState, snapshotBarrierId, type Wait } from "./record.ts";
import { judgeSegment, noteSegment } from "./segment-proof.ts";
import { missingServerError, noteServing } from "./serving.ts";
import { kernelOfSource } from "./source-loss.ts";
import { noteTransfers, prolongedMs, withChannels } from "./time-limit.ts";
import {
  amend,
  awaiting,
  type Context,
  type Effect,
  type EventOf,
  enter,
  type StateIn,
  type Step,
  stay,
  waitedMs,
} from "./transition.ts";
import { watchMsOf, watchWaits } from "./watching.ts";
import { isUnheard } from "./world.ts";

export function observePreparing(before: StateIn<"preparing">, _event: EventOf<"observed">, context: Context): Step {
  const { view } = context;
  const state = noteSegment(noteClientPorts(noteServing(noteChecks(before, view), context), view), view);
  const segment = judgeSegment(state, view);
  if (segment.failure !== undefined) return giveUp(state, segment.failure, context);
  const linksUp = state.live.linksUp || linkWaits(state, view).length === 0;
  const baseline = baselineWaits(state.record, view.world);
  const waits = [
    ...preparingWaits(state, view),
    ...segment.waits,
    ...checkWaits(state),
    ...watchWaits(state.record, view.world),
    ...baseline,
  ];
  const waiting = restartTimeLimit(state, awaitingNodes(amend(state, { linksUp }), waits, context), context);
  const { preparingMs, trackersMs = Number.POSITIVE_INFINITY } = context.bounds;
  const nodesMs = preparingMs + watchMsOf(state.record, view.world) + baseline.length * baselineMaxMs;
  const failure = failureOf(waiting, context, areTrackersAlone(waiting) ? trackersMs : nodesMs);
  const others = failure && withNextChannels(waiting, view, failure);
  if (others !== undefined)
    return enter(amend(waiting, { linksUp: false }), { kind: "preparing" }, context, { owners: others });
  if (failure !== undefined) return giveUp(waiting, failure, context);
  if (waiting.live.waits.length > 0) return stay(waiting, snapshotBarrier(state, context));
  const positions = markPositions(state, view, snapshotBarrierId(state.record.id));
  const owners = state.record.owners.map((owner) => ({ ...owner, loadAtLeast: positions.get(owner.owner) ?? [] }));
  const proven = activeOwners(view.remaps, state).map((owner) => provenSize(state, view, owner));
  const provenMtu = proven.length === 0 ? 0 : Math.min(...proven);
  const remarks = segment.remark === undefined ? {} : { remarks: [...(state.record.remarks ?? []), segment.remark] };
  return enter(waiting, { kind: "arming" }, context, { owners, provenMtu, ...remarks });
}

/** After a takeover, the time limit begins when the awaited nodes have connected or timed out. */
function awaitingNodes(state: RemapState, waits: readonly Wait[], context: Context): RemapState {
  const { view, now, nodesArriving } = context;
  const isEarly = nodesArriving === true && waits.some(({ node }) => isUnheard(view.world, node));
  const timed = isEarly ? amend(state, { enteredMs: now.monotonicMs }) : state;
  return noteTransfers(awaiting(timed, waits, context), context);
}

/**
 * Restarts the time limit when the remap starts or stops to wait for the trackers alone, because nodes and trackers
 * have separate limits.
 */
function restartTimeLimit(before: RemapState, waiting: RemapState, { now }: Context): RemapState {
  if (areTrackersAlone(before) === areTrackersAlone(waiting)) return waiting;
  return amend(waiting, { enteredMs: now.monotonicMs });
}

function areTrackersAlone({ live }: RemapState): boolean {
  return live.waits.length > 0 && live.waits.every(({ kind }) => kind === "tracker");
}

function snapshotBarrier(state: RemapState, { view }: Context): readonly Effect[] {
  const id = snapshotBarrierId(state.record.id);
  const owners = drainingOwners(view.remaps, state);
  const positions = markPositions(state, view, id);
  if (owners.length === 0 || positions.size < owners.length || state.live.barriersPassed.includes(id)) return [];
  return [{ kind: "barrier", id, positions: [...positions.values()].flat() }];
}

/** The other remaps of a group have time limits of their own, so the wait for them has none. */
export function observeArming(before: StateIn<"arming">, _event: EventOf<"observed">, context: Context): Step {
  const state = noteChecks(before, context.view);
  const own = [...armingWaits(state, context.view), ...checkWaits(state)];
  const waiting = awaitingNodes(state, [...own, ...companionWaits(context.view)], context);
  const failure = failureOf(waiting, context, own.length === 0 ? Number.POSITIVE_INFINITY : context.bounds.armingMs);
  if (failure !== undefined) return giveUp(waiting, failure, context);
  if (waiting.live.waits.length > 0) return stay(waiting);
  const sourceKernel = kernelOfSource(state.record, context.view.world);
  const more = sourceKernel === undefined ? {} : { sourceKernel };
  return enter(waiting, { kind: "switching", stage: "flip" }, context, more);
}

/**
 * Does not wait for disconnected nodes: when a node reconnects, the first state that it gets is one without this remap.
 */
export function observeAborting(state: StateIn<"aborting">, _event: EventOf<"observed">, context: Context): Step {
  const waits = [...removalWaits(state, context.view, "connected"), ...edgeWaits("abort", state, context.view)];
  const waiting = awaiting(state, waits, context);
  if (waits.length > 0) return stay(waiting);
  return enter(waiting, { kind: "aborted", why: state.record.phase.why }, context);
}

export function abortByOperator(state: RemapState, event: EventOf<"abort">, context: Context): Step {
  return giveUp(state, { code: "ABORTED_BY_OPERATOR", message: `aborted by ${event.by}` }, context);
}

function giveUp(state: RemapState, why: BatonError, context: Context): Step {
  return enter(state, { kind: "aborting", why }, context);
}

function failureOf(state: RemapState, context: Context, boundMs: number): BatonError | undefined {
  const fault =
    overtakenError(state, context) ??
    companionError(context.view) ??
    missingServerError(state.record, context.view.world) ??
    faultOf(state, context.view);
  if (fault !== undefined) return fault;
  const { waits } = state.live;
  const limitMs = prolongedMs(state, withChannels(state, context, boundMs));
  if (waits.length === 0 || waitedMs(state, context) < limitMs) return undefined;
  return timeoutError(waits, limitMs, [state.record.source, state.record.target]);
}

/**
 * A record of a previous leader may reach the store after the new leader has read it. When the record is noticed, the
 * address may have moved, so the remap would start from the wrong instance (invariant R13).
 */
function overtakenError({ record }: RemapState, { view }: Context): BatonError | undefined {
  if (!areSamePorts(record.policy.ports, view.remaps.split?.ports))
    return { code: "ADDRESS_BUSY", message: `another part of ${record.address} is moving: create a new remap later` };
  const { instance, generation } = holderOf(view.remaps);
  if (instance === record.source && generation === record.sourceGeneration) return undefined;
  const moved = `${record.address} has moved to ${instance} in the meantime (generation ${generation})`;
  return { code: "ADDRESS_BUSY", message: `${moved}: create a new remap to move it again` };
}

/** Reports nodes first, because proofs can't come back before the nodes are ready. */
function timeoutError(waits: readonly Wait[], boundMs: number, ends: readonly string[]): BatonError {
  const of = (kind: Wait["kind"]) => waits.filter((wait) => wait.kind === kind);
  const list = (chosen: readonly Wait[]) => chosen.map(({ node, what }) => `${node} ${what}`).join("; ");
  const waited = `timed out after ${boundMs / 1000} s waiting for`;
  const nodes = of("node");
  const sizes = of("size");
  const proofs = of("proof");
  const trackers = of("tracker");
  const areAgents = nodes.every(({ node }) => ends.includes(node));
  const orGateway = areAgents ? "" : "baton gateways rm or ";
  const logs = areAgents ? logCommand("agent") : logCommand("agent", "gateway");
  if (nodes.length > 0)
    return {
      code: "NODE_TIMEOUT",
      message: `${waited} ${list(nodes)}. Run  ${logs}  there to see why. Remove a node with ${orGateway}baton instances rm only if its host is off`,
    };
  if (of("check").length > 0)
    return {
      code: "NODE_FAILED",
      message: `${waited} ${list(of("check"))}. Start the service there, or correct the check`,
    };
  if (sizes.length > 0)
    return { code: "MTU_TOO_SMALL", message: `${waited} ${list(sizes)}. Raise the MTU along this path` };
  if (proofs.length > 0)
    return {
      code: "CHANNEL_UNPROVEN",
      message: `${waited} ${list(proofs)}. A firewall, a source address check or a small MTU on this path may drop the packets`,
    };
  return {
    code: "TRACKER_BEHIND",
    message: `${waited} ${list(trackers)}. Read the trackers' logs:  ${logCommand("tracker", "agent")}`,
  };
}

/** Records the trackers' answer about a barrier. The next `observed` event acts on it. */
export function noteBarrier(state: RemapState, event: EventOf<"barrier">): Step {
  if (!event.passed) return stay(amend(state, { barrierTrouble: event.message }));
  const { barrierTrouble: _cleared, ...live } = state.live;
  return stay({ ...state, live: { ...live, barriersPassed: [...new Set([...live.barriersPassed, event.id])] } });
}
