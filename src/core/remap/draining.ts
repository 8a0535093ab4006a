/**
 * Draining: the source's connections end by themselves, or are ended. Afterwards finalizing.ts removes what the remap
 * has set up.
 *
 * A drain is complete when three independent counts have been at zero for the time of linger.ts: the open connections
 * in the source's kernel, the source's flows in the trackers, and new packets in the channel's counters, which count only
 * connections that the owner has confirmed. A source with direct return does not reply through the channel, so its
 * packets are counted at the source.
 */

import { counted } from "../api/units.ts";
import type { DrainReport } from "../node/status.ts";
import { stayingAt } from "./address-remaps.ts";
import { noteBypass } from "./bypass.ts";
import { edgeWaits, trackerNode } from "./checklist.ts";
import { checkWaits, noteChecks } from "./checks.ts";
import { clientWaits, noteClientOutcome } from "./client-evidence.ts";
import { noteClients } from "./clients.ts";
import { beginCut, isCutGradually, isCutOrdered, noteCutsDone } from "./cuts.ts";
import { isDue, storeDrainedTime, withDrainStart } from "./deadline.ts";
import { noteDrainProgress } from "./drain-estimate.ts";
import {
  drainReportOf,
  followingLink,
  linkReportOf,
  measure,
  needsTrackersCount,
  ownerReportOf,
  withClosed,
} from "./figures.ts";
import { lingerOf } from "./linger.ts";
import type { RemapState, Wait } from "./record.ts";
import { noteRetired, retirementWaits } from "./retirement.ts";
import { answersDirectly } from "./return-path.ts";
import { returnWaits } from "./returning-clients.ts";
import { bindingWaits, noteServing } from "./serving.ts";
import { advanceRamp, noteSides, shareWaits } from "./share.ts";
import { absenceText, lossOf, noteSilence } from "./source-loss.ts";
import { stallRemarks, stallWaits, watchStall } from "./stall-watch.ts";
import { noteTrouble } from "./switching.ts";
import { onFlowTable } from "./table-waits.ts";
import {
  amend,
  awaiting,
  type Context,
  type EventOf,
  enter,
  refused,
  type StateIn,
  type Step,
  stay,
  waitedMs,
} from "./transition.ts";
import { addressOf } from "./waits.ts";

type Draining = StateIn<"draining">;

/** How long a release waits for the source to reset its connections. */
const releaseMaxMs = 10_000;

export function observeDraining(state: Draining, _event: EventOf<"observed">, context: Context): Step {
  const { later } = context.view;
  if (later.returned) {
    if (later.settled) return enter(state, { kind: "finalizing", outcome: endOutcome(state) }, context);
    return stay(awaiting(state, [{ node: later.holder, what: "to take the address over", kind: "node" }], context));
  }
  if (state.record.phase.retiring === true) return observeRetiring(state, context);
  if (state.record.phase.released === true) return observeReleased(state, context);
  const retired = noteRetired(state, context);
  if (retired !== undefined) return retired;
  const watched = noteBypass(noteSilence(withDrainStart(state, context), context), context);
  const loss = lossOf(watched, context);
  if (loss !== undefined) return endAsLost(watched, loss, context);
  // Store the last figures of a silent source, because a later leader needs them if it declares the source lost.
  const unsaved = state.live.flows.remaining !== state.record.flows.remaining;
  if (unsaved && watched.live.silence !== undefined) return enter(watched, state.record.phase, context);
  const measured = noteClients(noteTrouble(measure(watched, context), context), context);
  const steered = steer(noteClientOutcome(measured, context), context);
  if (steered.effects.length > 0) return steered;
  const looked = lookForQuiet(watchStall(steered.state, context), context);
  const ofTarget = [...checkWaits(looked), ...bindingWaits(looked), ...shareWaits(looked, context.view)];
  const waits = [
    ...ofTarget,
    ...withInterruption(drainWaits(looked, state.record.phase.cut, context), looked, context),
    ...clientWaits(looked, context),
    ...returnWaits(looked, context),
    ...retirementWaits(looked, context),
    ...remapBackWaits(context),
  ];
  if (waits.length === 0)
    return answersDirectly(state.record)
      ? beginRetiring(looked, state.record.phase.cut, context)
      : finish(looked, context);
  const ask = looked.live.quiet === undefined ? needsTrackersCount(looked, context) : awaitsTrackers(looked, context);
  return stay(awaiting(looked, waits, context), ask ? [{ kind: "count" }] : []);
}

/** A source that is armed as a target answers new connections through the channel of its drain, until the switch. */
function remapBackWaits({ view: { later, remaps } }: Context): readonly Wait[] {
  const back = later.returning ? remaps.pending?.record : undefined;
  return back?.phase.kind === "arming" ? [{ node: back.target, what: "to take the address over", kind: "node" }] : [];
}

/** Reads the checks and the progress, and makes the steps that follow from the policy. A deadline cuts nothing while a check fails. */
function steer(before: Draining, context: Context): Step {
  const { view } = context;
  const state = noteDrainProgress(noteSides(noteServing(noteChecks(before, view), context), view), context);
  const cuts = isDue(state, context) && state.record.policy.onDeadline === "cut" && !isCutOrdered(state.record);
  if (cuts && checkWaits(state).length === 0) return beginCut(state, context);
  return noteCutsDone(state, context) ?? storeDrainedTime(state, context) ?? advanceRamp(state, context);
}

function endAsLost(state: RemapState, why: string, context: Context): Step {
  const remarks = [...(state.record.remarks ?? []), why];
  return enter(countAsLost(state), { kind: "finalizing", outcome: "source-lost" }, context, { remarks });
}

/** Counts the remaining connections as lost. */
function countAsLost(state: RemapState): RemapState {
  const { flows } = state.live;
  return amend(state, { flows: withClosed({ ...flows, lost: flows.lost + flows.remaining, remaining: 0 }) });
}

/**
 * The source sends nothing more that needs translation. Only now the gateways may stop translating its private address
 * (O4).
 */
function beginRetiring(state: RemapState, cut: boolean, context: Context): Step {
  return enter(state, { kind: "draining", cut, retiring: true }, context);
}

/**
 * Returns to draining if a client has still completed a connection at the source, with a SYN cookie that the source
 * sent earlier.
 */
function observeRetiring(state: Draining, context: Context): Step {
  const { cut } = state.record.phase;
  if ((openOf(drainReportOf(state, context), cut) ?? 0) > 0) return enter(state, { kind: "draining", cut }, context);
  const troubled = noteTrouble(measure(state, context), context);
  const waiting = awaiting(troubled, edgeWaits("drained", state, context.view), context);
  return waiting.live.waits.length > 0 ? stay(waiting) : finish(waiting, context);
}

/** Counts connections that the source could not reset as cut, and adds a remark about them. */
function finish(state: RemapState, context: Context): Step {
  const phase = { kind: "finalizing", outcome: endOutcome(state) } as const;
  const left = drainReportOf(state, context)?.open ?? 0;
  const remarks = [...(state.record.remarks ?? []), ...stallRemarks(state)];
  if (left === 0) return enter(state, phase, context, remarks.length === 0 ? {} : { remarks });
  const { flows } = state.live;
  const cut = amend(state, { flows: withClosed({ ...flows, cut: flows.cut + left, remaining: 0 }) });
  const { source, target } = state.record;
  const remark = `${source} could not reset ${left} connections: ${target} resets them at their next packet`;
  return enter(cut, phase, context, { remarks: [...remarks, remark] });
}

function endOutcome(state: RemapState): "cut" | "completed" {
  return isCutting(state) || state.live.flows.cut > 0 ? "cut" : "completed";
}

/** Records since when the source has had no connection and the channel's counters have not changed. */
function lookForQuiet<S extends RemapState>(state: S, context: Context): S {
  const { view, now } = context;
  const open = openOf(drainReportOf(state, context), isCutting(state));
  const { quiet, tracked: _asked, ...live } = state.live;
  if (open !== 0 || isUncounted(state, context) || shareWaits(state, view).length > 0) return { ...state, live };
  const report = linkReportOf(state, view);
  const returned = answersDirectly(state.record) ? ownerReportOf(state, view) : report;
  const counters =
    isCutting(state) || report === undefined ? "" : `${report.followedPackets} ${returned?.returnedPackets ?? 0n}`;
  if (quiet?.counters === counters) return state;
  const { tracked } = state.live;
  const since = { sinceMs: now.monotonicMs, counters };
  return { ...state, live: { ...live, quiet: since, ...(tracked !== undefined && { tracked }) } };
}

/** The holder does not report the channel's counters, so nothing proves that the channel is idle (invariant R4). */
function isUncounted(state: RemapState, { view }: Context): boolean {
  return !isCutting(state) && followingLink(state, view) !== undefined && linkReportOf(state, view) === undefined;
}

/** Trackers count flows by owner, so their number says nothing about a source that keeps other ports of the address. */
function awaitsTrackers(state: RemapState, { view }: Context): boolean {
  if (state.record.withoutTrackers) return false;
  return !isCutting(state) && state.live.tracked !== 0 && stayingAt(view.remaps, state.record.source) === undefined;
}

function isCutting({ record }: RemapState): boolean {
  return record.phase.kind === "draining" && record.phase.cut;
}

/** Number of connections that still have to end. A cut does not wait for those that the source can't reset. */
function openOf(drain: DrainReport | undefined, cut: boolean): number | undefined {
  return drain === undefined ? undefined : drain.open - (cut ? (drain.unresettable ?? 0) : 0);
}

function drainWaits(state: RemapState, cut: boolean, context: Context): readonly Wait[] {
  const { record, live } = state;
  const drain = drainReportOf(state, context);
  const node = record.source;
  if (drain === undefined) {
    const what = "to report its open connections";
    if (context.view.world.agents.get(node)?.connected === true) return [{ node, what, kind: "node" }];
    return [{ node, what: `${what}${absenceText(state, context)}`, kind: "node", cause: "source-offline" }];
  }
  if (openOf(drain, cut) !== 0) return [{ node, what: openConnections(state, drain.open, cut, context), kind: "node" }];
  // The source may have accepted connections since its last report.
  if (cut && addressOf(context.view.world.agents.get(node)?.applied, record)?.cut !== true)
    return [{ node, what: "to reset its connections", kind: "node" }];
  if (isUncounted(state, context)) {
    const { holder } = context.view.later;
    const note = context.view.world.agents.get(holder)?.connected === true ? "" : "; it is not connected";
    return [{ node: holder, what: `to report the packets in the channel to ${node}${note}`, kind: "node" }];
  }
  if (shareWaits(state, context.view).length > 0) return [];
  if (awaitsTrackers(state, context)) {
    const what =
      live.tracked === undefined
        ? `to count the connections of ${node}`
        : `to remove ${live.tracked} connections that ${node} no longer has`;
    return onFlowTable(state, [{ node: trackerNode, what, kind: "tracker" }]);
  }
  const quietMs = context.now.monotonicMs - (live.quiet?.sinceMs ?? context.now.monotonicMs);
  const { ms, reason } = lingerOf(record, drain);
  if (quietMs >= ms) return [];
  const because = reason === undefined ? "" : `, because ${reason}`;
  return [{ node, what: `to have no open connections for ${ms / 1000} s${because}`, kind: "node" }];
}

/** Says where packets of old connections are lost, and the cause if it is known. This does not delay the end of the drain. */
function withInterruption(waits: readonly Wait[], state: RemapState, { view }: Context): readonly Wait[] {
  const interruption = linkReportOf(state, view)?.interruption;
  if (waits.length === 0) return waits;
  if (interruption === undefined) return [...stallWaits(state), ...waits];
  const what = `to forward packets of old connections: ${interruption}`;
  return [{ node: view.later.holder, what, kind: "proof" }, ...stallWaits(state), ...waits];
}

function openConnections(state: RemapState, open: number, cut: boolean, context: Context): string {
  if (cut || isCutGradually(state.record)) return `to reset ${open} connections`;
  const what = `to finish ${counted(open, "connection")}`;
  if (!isDue(state, context)) return what;
  return state.record.policy.onDeadline === "keep"
    ? `${what}, past the deadline: release or cut it`
    : `${what}, past the deadline`;
}

/** The linger time starts when the last of the three counts reaches zero. */
export function noteCount(state: Draining, event: EventOf<"counted">, { now, view }: Context): Step {
  if (needsTrackersCount(state, { view }))
    return stay(amend(state, { flows: { ...state.live.flows, atSwitch: event.flows, remaining: event.flows } }));
  const { quiet, tracked } = state.live;
  const late = event.flows === 0 && tracked !== 0 && quiet !== undefined;
  return stay(amend(state, { tracked: event.flows, ...(late && { quiet: { ...quiet, sinceMs: now.monotonicMs } }) }));
}

export function releaseDraining(state: Draining, _event: EventOf<"release">, context: Context): Step {
  if (state.record.policy.onDeadline !== "keep" || !isDue(state, context)) {
    const how = "release works only past the deadline of a drain with policy keep; use cut to end the drain now";
    return refused(state, "WRONG_PHASE", how);
  }
  const released = countAsLost(state);
  const connected = drainReportOf(state, context) !== undefined;
  return connected
    ? enter(released, { kind: "draining", cut: true, released: true }, context)
    : enter(released, { kind: "finalizing", outcome: endOutcome(state), released: true }, context);
}

/**
 * The source resets its connections while its packets still reach the clients, so that a client that only listens learns
 * of the end. A source that can't do so in time does not delay the release.
 */
function observeReleased(state: Draining, context: Context): Step {
  const { source } = state.record;
  const open = openOf(drainReportOf(state, context), true) ?? 0;
  const waiting = awaiting(state, [{ node: source, what: `to reset ${open} connections`, kind: "node" }], context);
  if (open > 0 && waitedMs(waiting, context) < releaseMaxMs) return stay(waiting);
  const outcome = state.live.flows.cut > 0 ? "cut" : "completed";
  return enter(state, { kind: "finalizing", outcome, released: true }, context);
}
