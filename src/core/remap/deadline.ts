/**
 * The deadline of a drain counts elapsed time, because any wall clock may be wrong. A leader counts with its monotonic
 * clock, and stores the count at intervals. The next leader continues from there, so a deadline can be late but never early.
 */
import { deadlineMaxMs, policyRefusals } from "../api/policy.ts";
import { isCutOrdered } from "./cuts.ts";
import type { RemapState } from "./record.ts";
import { amend, type Context, type EventOf, enter, refused, type StateIn, type Step, store } from "./transition.ts";

/** The count is stored whenever this part of the remaining time has passed. */
const storedShare = 0.1;
const storeIntervalMinMs = 10_000;

function drainedMs(state: RemapState, context: Context): number {
  const { record, live } = state;
  if (live.drainStartMs !== undefined) return context.now.monotonicMs - live.drainStartMs;
  // Versions up to 0.4.0 store no count.
  return record.drainedMs ?? drainedByDateMs(state, context);
}

function drainedByDateMs({ record }: RemapState, { now }: Context): number {
  return Math.max(0, now.wallMs - (record.phaseAtMs.draining ?? now.wallMs));
}

/** Lets a new leader continue the stored count. */
export function withDrainStart<S extends RemapState>(state: S, context: Context): S {
  if (state.live.drainStartMs !== undefined || state.record.policy.deadlineMs === undefined) return state;
  return amend(state, { drainStartMs: context.now.monotonicMs - drainedMs(state, context) });
}

export function isDue(state: RemapState, context: Context): boolean {
  const { deadlineMs } = state.record.policy;
  return deadlineMs !== undefined && drainedMs(state, context) >= deadlineMs;
}

/** Undefined if the stored count is recent enough. */
export function storeDrainedTime(state: RemapState, context: Context): Step | undefined {
  const { policy, drainedMs: storedMs = 0 } = state.record;
  const remainingMs = (policy.deadlineMs ?? 0) - storedMs;
  const countMs = Math.floor(drainedMs(state, context));
  if (remainingMs <= 0 || countMs - storedMs < Math.max(storeIntervalMinMs, remainingMs * storedShare))
    return undefined;
  return store(state, { drainedMs: countMs });
}

export function moveDeadline(state: StateIn<"draining">, event: EventOf<"deadline">, context: Context): Step {
  const [refusal] = policyRefusals(event.deadlineMs === undefined ? {} : { deadlineMs: event.deadlineMs });
  if (refusal !== undefined) return refused(state, refusal.code, refusal.message);
  if (isCutOrdered(state.record))
    return refused(state, "WRONG_PHASE", "the remaining connections are already being reset");
  const { deadlineMs: _deadline, ...endless } = state.record.policy;
  const { cutOverMs: _over, closeIdleMs: _idle, ...uncut } = endless;
  const kept = event.replaces ? uncut : state.record.policy;
  const policy = event.cuts === undefined ? endless : { ...kept, ...event.cuts };
  if (event.deadlineMs === undefined) return enter(state, state.record.phase, context, { policy });
  // Clients add the deadline to the date of the drain's start, so the count begins anew from that date.
  const countMs = Math.min(Math.floor(drainedByDateMs(state, context)), deadlineMaxMs - event.deadlineMs);
  const counting = amend(state, { drainStartMs: context.now.monotonicMs - countMs });
  const moved = { ...policy, deadlineMs: countMs + event.deadlineMs };
  return enter(counting, state.record.phase, context, { policy: moved, drainedMs: countMs });
}
