/**
 * The gateways stop translating a source after a second without its packets (SPEC.md, O4). No client waits for that, so
 * the second passes during the drain, and the drain does not end before it has. The record says so in `sourceRetiring`.
 */
import { edgeWaits } from "./checklist.ts";
import { edgeOf } from "./edges/edges.ts";
import { drainReportOf } from "./figures.ts";
import { followsUdpServer } from "./listeners.ts";
import type { RemapRecord, RemapState, Wait } from "./record.ts";
import { type Context, type Step, store } from "./transition.ts";

/**
 * For stage `retire`. The source must have counted its connections, so that the first report of the drain has its figures.
 * With a gateway that is not connected the wait may be long, and `baton status` reports a long switch.
 */
export function mayRetireInDrain(state: RemapState, context: Context): boolean {
  const { record } = state;
  const edge = edgeOf(record);
  if (!edge.retiresInDrain || !record.policy.follow || record.relay !== undefined) return false;
  // In that second new UDP flows still go to the source, and `draining` promises that the target serves them.
  if (followsUdpServer(record, context.view.world)) return false;
  const isCounted = drainReportOf(state, context)?.atSwitch !== undefined;
  return isCounted && edge.nodes(context.view.world).every(({ connected }) => connected);
}

export function retirementWaits(state: RemapState, { view }: Context): readonly Wait[] {
  return state.record.sourceRetiring === true ? edgeWaits("retire", state, view) : [];
}

/** Stores that the edge has retired the source. Undefined if there is nothing new. */
export function noteRetired(state: RemapState, context: Context): Step | undefined {
  const { sourceRetiring, ...record } = state.record;
  if (sourceRetiring === undefined || retirementWaits(state, context).length > 0) return undefined;
  return store({ ...state, record });
}

/**
 * The record without `sourceRetiring`, which earlier versions refuse. They find such a drain in stage `retire`, and so
 * wait for the gateways, too. That stage can't hold a cut, and a confirmed order must not be lost, so a cut stays a drain.
 */
export function withRetirementAsStage({ sourceRetiring, ...record }: RemapRecord): RemapRecord {
  const isPlainDrain = record.phase.kind === "draining" && !record.phase.cut;
  return sourceRetiring && isPlainDrain ? { ...record, phase: { kind: "switching", stage: "retire" } } : record;
}

/** Reverses {@link withRetirementAsStage}: a switch with the time of its drain has become a drain. */
export function withRetirementInDrain(record: RemapRecord): RemapRecord {
  if (record.phase.kind !== "switching" || record.phaseAtMs.draining === undefined) return record;
  return { ...record, phase: { kind: "draining", cut: false }, sourceRetiring: true };
}
