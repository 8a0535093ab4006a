/** Takes the readings for stall.ts from the reports of a drain's source and holder, and puts its verdict into words. */

import type { RemapStall } from "../api/remap.ts";
import { reportAbout } from "../node/entries.ts";
import type { LinkReport } from "../node/status.ts";
import { linkReportOf, ownerReportOf } from "./figures.ts";
import type { RemapState, Wait } from "./record.ts";
import { answersDirectly } from "./return-path.ts";
import { judge, noStall, type Reading } from "./stall.ts";
import { places } from "./stall-places.ts";
import type { Context } from "./transition.ts";

/** A verdict within this time after the switch blames the flip. Connections that send rarely take long to show a stall. */
const sinceFlipMs = 60_000;

/**
 * Decides again only after new reports from both agents. So an agent that hangs does not look like a host that drops packets.
 * There is no verdict while the source's agent is disconnected, or is too old to report the figures.
 */
export function watchStall<S extends RemapState>(state: S, context: Context): S {
  const { stallWatch: watch, ...live } = state.live;
  const found = read(state, context);
  if (found === undefined) return watch === undefined ? state : { ...state, live };
  const { reading, link, sequences } = found;
  const known = watch?.link === link ? watch : undefined;
  if (known?.sequences.some((sequence, agent) => sequence === sequences[agent])) return state;
  const judged = judge(known?.judged ?? noStall, reading);
  const { source } = state.record;
  const target = context.view.later.holder;
  const names = { source, target, exit: reading.answersDirectly ? source : target };
  const { place } = judged;
  const verdict = place && { place, node: names[places[place].host], message: places[place].text(names) };
  const stallWatch = { link, sequences, judged, ...(verdict && { verdict }) };
  const isEarly = context.now.wallMs - (state.record.phaseAtMs.draining ?? 0) <= sinceFlipMs;
  // After a later remap, the stall may come from that one's flip.
  const stallsSinceFlip = !context.view.later.exists && (known?.verdict ? live.stallsSinceFlip === true : isEarly);
  return { ...state, live: { ...live, stallWatch, ...(verdict && { lastStall: verdict.message, stallsSinceFlip }) } };
}

export function stallOf({ record: { phase }, live }: RemapState): (RemapStall & { readonly node: string }) | undefined {
  return phase.kind === "draining" && !phase.cut && !phase.retiring ? live.stallWatch?.verdict : undefined;
}

/** The text has no figures, so that the history gets a message only when the verdict changes. */
export function stallWaits(state: RemapState): Wait[] {
  const stall = stallOf(state);
  return stall === undefined ? [] : [{ node: stall.node, what: `to end a stall: ${stall.message}`, kind: "packets" }];
}

/** For the final report. At the source, a client that has given up during a stall may look like one that has closed. */
export function stallRemarks({ live: { lastStall } }: RemapState): string[] {
  return lastStall === undefined ? [] : [`old connections stalled, and clients may have given up: ${lastStall}`];
}

function read(state: RemapState, { view, now }: Context) {
  const { source, address, sourceGeneration } = state.record;
  const agent = view.world.agents.get(source);
  const progress = reportAbout(agent?.status.progress, address, sourceGeneration);
  if (agent?.connected !== true || progress === undefined) return undefined;
  const { atSwitch, remaining: open } = state.live.flows;
  const reading = { atMs: now.monotonicMs, atSwitch, open, progress, answersDirectly: answersDirectly(state.record) };
  const holder = linkReportOf(state, view);
  const owner = ownerReportOf(state, view);
  if (holder?.passedOnBytes === undefined || owner?.passedOnBytes === undefined)
    return { reading, link: 0, sequences: [progress.sequence] };
  const sequences = [progress.sequence, Number(holder.probesSent)];
  return { reading: { ...reading, way: wayOf(holder, owner) }, link: holder.id, sequences };
}

function wayOf(holder: LinkReport, owner: LinkReport): NonNullable<Reading["way"]> {
  const on = (end: LinkReport) => [Number(end.followedBytes), Number(end.passedOnBytes)] as const;
  const back = (end: LinkReport) => [Number(end.returnedBytes), Number(end.passedBackBytes)] as const;
  return {
    on: { packets: Number(holder.followedPackets), bytes: [...on(holder), ...on(owner)] },
    back: { packets: Number(owner.returnedPackets), bytes: [...back(owner), ...back(holder)] },
  };
}
