/**
 * Measurements of a remap's connections and traffic. Nothing is estimated: a value that is not reported keeps its last
 * value.
 */

import { endCountsOf, sumOfEnds } from "../api/end-counts.ts";
import type { RemapFlows } from "../api/remap.ts";
import { entryWith, reportAbout } from "../node/entries.ts";
import type { LinkId } from "../node/state.ts";
import type { DrainReport, LinkReport } from "../node/status.ts";
import { onlyEndsRelay } from "./entry.ts";
import { isFlipped, isSourceLost } from "./phase.ts";
import type { LinkTraffic, RemapLive, RemapRecord, RemapState, RunCounts } from "./record.ts";
import type { Context } from "./transition.ts";
import type { World } from "./world.ts";

/** Maximum number of agent runs whose counters are kept; the oldest are dropped. */
const runsMax = 100;

/** The source's report about its connections; undefined while its agent is not connected. */
export function drainReportOf(state: RemapState, { view }: Pick<Context, "view">): DrainReport | undefined {
  const { source, address, sourceGeneration } = state.record;
  const agent = view.world.agents.get(source);
  if (agent?.connected !== true) return undefined;
  return reportAbout(agent.status.drains, address, sourceGeneration);
}

/** Its reports then say nothing about the connections of this remap. */
export function hasSourceRebooted({ record: { source, sourceKernel } }: RemapState, { agents }: World): boolean {
  const agent = agents.get(source);
  const kernel = agent?.connected === true ? agent.hello?.kernel : undefined;
  return sourceKernel !== undefined && kernel !== undefined && kernel !== sourceKernel;
}

/** The standby may have reset clients before the source came back (SPEC W10). Nobody has counted them. */
export function mayHaveResetClients(record: RemapRecord): boolean {
  const { edge, failover, policy } = record;
  return (
    edge?.name === "lan" && failover?.unattended === true && policy.follow && isFlipped(record) && !isSourceLost(record)
  );
}

/** Released versions store this text, and their records have no room for another mark. So it must not change. */
export const lostEndRemark = "this remap ended while the store's records were lost, so its figures are incomplete";

/** The switch is over, and neither the source nor the trackers have given a number. */
export function areFlowsUnknown({ record, live }: RemapState): boolean {
  if (!isFlipped(record) || record.phase.kind === "switching" || onlyEndsRelay(record)) return false;
  if (record.phase.kind === "completed" && mayHaveResetClients(record)) return true;
  if (record.remarks?.includes(lostEndRemark)) return true;
  // A share or an affinity may have given it connections after its last count.
  const wasFed = record.policy.sharePercent !== undefined || record.policy.clientAffinityMs !== undefined;
  if (wasFed && isSourceLost(record) && live.flows.lost === 0) return true;
  if (live.flows.atSwitch > 0) return false;
  if (record.phase.kind === "draining" && live.isCountPending === true) return true;
  return !live.counts.some(({ node }) => node === record.source);
}

/** The trackers can count in place of a source that published its flows until it failed. */
export function needsTrackersCount(state: RemapState, { view }: Pick<Context, "view">): boolean {
  const source = view.world.agents.get(state.record.source);
  if (source?.hello === undefined || source.connected || !areFlowsUnknown(state)) return false;
  return source.status.tracking?.bySnapshot !== true && source.status.flowsUnpublished !== true;
}

export function measure<S extends RemapState>(state: S, { view }: Pick<Context, "view">): S {
  const { live } = state;
  const drain = hasSourceRebooted(state, view.world) ? undefined : drainReportOf(state, { view });
  const traffic = trafficOf(state, view);
  const counts = countsOf(state, drain, view);
  const sum = (kind: "cut" | "superseded" | "opened") => counts.reduce((total, count) => total + count[kind], 0);
  const superseded = sum("superseded") + traffic.reduce((total, link) => total + link.superseded, 0);
  const cut = sum("cut");
  const lostBefore = lostBeforeRun(state, view);
  // The source can't tell a superseded connection from one that has timed out.
  const ended = live.flows.atSwitch - superseded - cut - (drain?.open ?? live.flows.remaining);
  const timedOut = Math.min((lostBefore?.count ?? 0) + (drain?.timedOut ?? 0), ended);
  const lost = Math.max(live.flows.lost, timedOut);
  // A restarted agent reports the connections that are open then as the count at the switch, so the highest count is
  // the right one. A handshake from before the switch that completes later raises the count, even if its connection
  // ended before a listing could see it.
  const counted = drain?.atSwitch === undefined ? 0 : Math.max(drain.atSwitch, drain.open);
  const atSwitch = Math.max(counted, live.flows.atSwitch, superseded + cut + lost);
  // The listing is older than the counters, so connections that the counters report as ended can't remain.
  const remaining = Math.min(drain?.open ?? live.flows.remaining, atSwitch - superseded - cut - lost);
  const figures = { atSwitch, remaining, superseded, cut, lost, newAtTarget: sum("opened") };
  const fastPathObstacle = linkReportOf(state, view)?.fastPathObstacle;
  const path = fastPathObstacle === undefined ? {} : { fastPathObstacle };
  const measured = { ...path, ...(lostBefore && { lostBefore }), traffic, counts, flows: withClosed(figures) };
  const pending = drain && { isCountPending: state.record.policy.follow && drain.atSwitch === undefined };
  return withEnds(withSilence({ ...state, live: { ...live, ...measured, ...pending } }, drain), drain);
}

/** Agents count timeouts from their start. A new leader assumes that the present run has counted the stored ones. */
function lostBeforeRun({ record, live }: RemapState, { world }: Context["view"]): RemapLive["lostBefore"] {
  const boot = world.agents.get(record.source)?.hello?.boot;
  if (boot === undefined || boot === live.lostBefore?.boot) return live.lostBefore;
  return { boot, count: live.lostBefore === undefined ? 0 : live.flows.lost };
}

/** A restarted agent counts from zero, so the highest counts stay. */
function withEnds<S extends RemapState>(state: S, drain: DrainReport | undefined): S {
  const { record } = state;
  const ended = endCountsOf((kind) => Math.max(drain?.ended?.[kind] ?? 0, record.ended?.[kind] ?? 0));
  const interrupted = drain?.interrupted ?? 0;
  const news = {
    ...(drain?.ended && sumOfEnds(ended) > (record.ended ? sumOfEnds(record.ended) : -1) && { ended }),
    ...(interrupted > (record.interrupted ?? 0) && { interrupted }),
  };
  return Object.keys(news).length === 0 ? state : { ...state, record: { ...record, ...news } };
}

function withSilence<S extends RemapState>(state: S, drain: DrainReport | undefined): S {
  const longestSilenceMs = drain?.longestSilenceMs;
  if (longestSilenceMs === undefined || state.record.longestSilenceMs === longestSilenceMs) return state;
  return { ...state, record: { ...state.record, longestSilenceMs } };
}

/** Agents count from their start, so the counters of earlier runs are kept separately. */
function countsOf(
  { record, live }: RemapState,
  drain: DrainReport | undefined,
  { world }: Context["view"],
): readonly RunCounts[] {
  const target = world.agents.get(record.target);
  const opened = reportAbout(target?.status.drains, record.address, record.generation);
  // A source that follows an earlier holder reports before it has counted its own connections.
  const isCounting =
    drain?.atSwitch !== undefined || (isFlipped(record) && record.phase.kind !== "switching") || !record.policy.follow;
  const runs = [
    { node: record.source, boot: world.agents.get(record.source)?.hello?.boot, report: isCounting ? drain : undefined },
    { node: record.target, boot: target?.hello?.boot, report: opened },
  ];
  return runs.reduce<readonly RunCounts[]>((counts, { node, boot, report }) => {
    if (report === undefined || boot === undefined) return counts;
    const mine = (count: RunCounts) => count.node === node && count.boot === boot;
    const own = { cut: 0, superseded: 0, opened: 0, ...counts.find(mine), node, boot };
    const now =
      node === record.source
        ? { ...own, cut: report.cut, superseded: report.superseded ?? 0 }
        : { ...own, opened: report.opened };
    return [...counts.filter((count) => !mine(count)), now].slice(-runsMax);
  }, live.counts);
}

export function withClosed(figures: Omit<RemapFlows, "closed">): RemapFlows {
  const { atSwitch, remaining, superseded, cut, lost } = figures;
  return { ...figures, closed: Math.max(0, atSwitch - remaining - superseded - cut - lost) };
}

/** The holder counts the followed packets, and the source counts the superseded connections. */
function trafficOf(state: RemapState, view: Context["view"]): readonly LinkTraffic[] {
  const followed = linkReportOf(state, view);
  const owned = linkReportAt(state.record.source, state, view);
  const link = followed?.id ?? owned?.id;
  if (link === undefined) return state.live.traffic;
  const known = state.live.traffic.find((entry) => entry.link === link);
  const other = state.live.traffic.filter((entry) => entry.link !== link);
  const packets = followed?.followedPackets ?? known?.packets ?? 0n;
  const bytes = followed?.followedBytes ?? known?.bytes ?? 0n;
  return [...other, { link, packets, bytes, superseded: Number(owned?.superseded ?? known?.superseded ?? 0) }];
}

/**
 * The holder's counters of the link that carries the source's flows; undefined while the holder's agent is not
 * connected.
 */
export function linkReportOf(state: RemapState, view: Context["view"]): LinkReport | undefined {
  const { holder } = view.later;
  return view.world.agents.get(holder)?.connected === true ? linkReportAt(holder, state, view) : undefined;
}

/** The source's counters of the same link. */
export function ownerReportOf(state: RemapState, view: Context["view"]): LinkReport | undefined {
  return linkReportAt(state.record.source, state, view);
}

function linkReportAt(node: string, state: RemapState, view: Context["view"]): LinkReport | undefined {
  const link = followingLink(state, view);
  return entryWith(view.world.agents.get(node)?.status.links, "id", link);
}

/** Link that carries the source's flows; undefined if they are not followed. */
export function followingLink({ record }: RemapState, { later }: Context["view"]): LinkId | undefined {
  return (later.link ?? record.owners.find(({ owner }) => owner === record.source))?.link;
}
