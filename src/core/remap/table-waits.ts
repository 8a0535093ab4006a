/**
 * A failover waits only briefly for the flow table, because its new clients get no service meanwhile (SPEC W16).
 *
 * The table is not needed for the TCP connections of a single owner: the target sends it every packet that it does not know.
 */
import { drainingOwners } from "./address-remaps.ts";
import type { RemapState, Wait } from "./record.ts";
import { amend, type Context, type Step, store } from "./transition.ts";

/** No client waits for the end of a drain, so the trackers get more time there. */
const limitsMs = { move: 3_000, drain: 10_000 } as const;

/** Every wait that depends on the trackers, or on the stream that feeds them, passes through here. */
export function onFlowTable({ record }: RemapState, waits: readonly Wait[]): Wait[] {
  if (record.withoutTrackers) return [];
  return waits.map((wait) => (record.failover === undefined ? wait : { ...wait, isOptional: true }));
}

/** Takes the result of an observation. The time counts while nothing but the table is missing. */
export function limitTableWait(step: Step, context: Context): Step {
  const { state, effects } = step;
  if (state.record.failover === undefined || effects.some(({ kind }) => kind === "store")) return step;
  // The other remaps of a group wait for the same trackers.
  const waits = state.live.waits.filter(({ kind }) => kind !== "group");
  const { tableWaitSinceMs, ...live } = state.live;
  const [first] = waits;
  if (first === undefined || !waits.every(({ isOptional }) => isOptional))
    return tableWaitSinceMs === undefined ? step : { ...step, state: { ...state, live } };
  const nowMs = context.now.monotonicMs;
  if (tableWaitSinceMs === undefined) return { ...step, state: amend(state, { tableWaitSinceMs: nowMs }) };
  const isDraining = state.record.phase.kind === "draining";
  const limitMs = isDraining ? limitsMs.drain : limitsMs.move;
  if (nowMs - tableWaitSinceMs < limitMs) return step;
  const cause = `the failover went on without the trackers, after it had waited ${limitMs / 1_000} s for ${first.node} ${first.what}`;
  const remark = isDraining ? cause : `${cause}. ${consequence(state, context)}`;
  return store({ ...state, live }, { withoutTrackers: true, remarks: [...(state.record.remarks ?? []), remark] });
}

function consequence(state: RemapState, { view }: Context): string {
  const tcp =
    drainingOwners(view.remaps, state).length > 1
      ? "An old TCP connection pauses until its server sends or a tracker answers"
      : "Old TCP connections continue";
  return `${tcp}, and UDP flows may have moved to ${state.record.target}`;
}
