/**
 * Decides whether the source of a draining remap is lost, together with its connections.
 *
 * A dead agent does not mean a dead host: followed connections need only the source's kernel. A source whose agent is
 * disconnected therefore counts as lost only if its kernel has answered probes through the channel before, has left
 * every probe unanswered for `bounds.sourceLostMs`, and no other packet has come back in that time. While the holder's
 * agent is disconnected too, nothing can be concluded. A source that comes back with another kernel has lost its
 * connections. ../inventory/succession.ts keeps a clone from passing as such a source.
 */

import { hasSourceRebooted, linkReportOf } from "./figures.ts";
import type { RemapRecord, RemapState } from "./record.ts";
import type { Bounds, Context } from "./transition.ts";
import type { World } from "./world.ts";

/**
 * Minimum number of unanswered probes. Time alone is not enough, because the holder's agent may not have been running.
 */
const unansweredMin = 3n;

/**
 * Records since when nothing has arrived from the source. Clears the record while the source's agent is connected or
 * the holder reports no counters.
 */
export function noteSilence<S extends RemapState>(state: S, context: Context): S {
  const { silence, ...live } = state.live;
  const { world, later } = context.view;
  const report = linkReportOf(state, context.view);
  const listening = world.agents.get(later.holder)?.connected === true;
  if (world.agents.get(state.record.source)?.connected === true || !listening || report === undefined)
    return silence === undefined ? state : { ...state, live };
  const counters = `${report.id} ${report.probesAnswered} ${report.returnedPackets}`;
  // A lower count means that the holder's agent has restarted and counts from zero.
  if (silence?.counters === counters && report.probesSent >= silence.probesSent) return state;
  const since = { sinceMs: context.now.monotonicMs, counters, probesSent: report.probesSent };
  return { ...state, live: { ...live, silence: since } };
}

/** The kernel that has the source's connections. A source may have rebooted since a standby took its address. */
export function kernelOfSource(
  { address, source, target, sourceGeneration }: RemapRecord,
  { agents }: World,
): string | undefined {
  const claim = agents
    .get(target)
    ?.status.claims?.find((one) => one.address === address && one.takenFrom === sourceGeneration);
  return claim?.holderKernel ?? agents.get(source)?.hello?.kernel;
}

/** Why the source counts as lost, as text for operators; undefined if it does not. */
export function lossOf(state: RemapState, context: Context): string | undefined {
  const { source } = state.record;
  const agent = context.view.world.agents.get(source);
  if (agent === undefined) return `${source} was removed from the inventory`;
  if (hasSourceRebooted(state, context.view.world))
    return `${source} has restarted with another kernel, which ended its connections`;
  const silentMs = context.now.monotonicMs - (state.live.silence?.sinceMs ?? context.now.monotonicMs);
  if (!isSilent(state, context) || silentMs < lostMs(state.record, context.bounds)) return undefined;
  return `neither the agent nor the kernel of ${source} answered for ${lostMs(state.record, context.bounds) / 1000} s`;
}

/** The source of a failover has failed before, so it gets less time. */
export function lostMs({ failover }: RemapRecord, { sourceLostMs, failoverLostMs = sourceLostMs }: Bounds): number {
  return failover === undefined ? sourceLostMs : failoverLostMs;
}

/** Describes a source whose agent is not connected. */
export function absenceText(state: RemapState, context: Context): string {
  const { silence } = state.live;
  if (silence === undefined) return "; it is not connected";
  if (isSilent(state, context))
    return `; neither its agent nor its kernel answers, and after ${lostMs(state.record, context.bounds) / 1000} s it counts as lost`;
  return hasAnswered(state, context) ? "; it is not connected, but its kernel answers" : "; it is not connected";
}

export function isSilent(state: RemapState, context: Context): boolean {
  const { silence } = state.live;
  const sent = linkReportOf(state, context.view)?.probesSent ?? 0n;
  const canAnswer = hasAnswered(state, context) || state.record.failover?.unattended === true;
  return silence !== undefined && canAnswer && sent - silence.probesSent >= unansweredMin;
}

/** If no probe was ever answered, a firewall may block them, so missing answers prove nothing. */
function hasAnswered(state: RemapState, context: Context): boolean {
  return (linkReportOf(state, context.view)?.probesAnswered ?? 0n) > 0n;
}
