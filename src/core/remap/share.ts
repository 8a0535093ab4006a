/**
 * The target's share of new flows, and the ramp that changes it step by step. The policy has the present share, and each
 * step is stored, so a new leader continues from there.
 */

import { policyRefusals, type RemapPolicy } from "../api/policy.ts";
import { entryWith } from "../node/entries.ts";
import type { AgentAddress } from "../node/state.ts";
import type { AddressRemaps } from "./address-remaps.ts";
import { checkWaits } from "./checks.ts";
import { isCutOrdered } from "./cuts.ts";
import { entryOf } from "./entry.ts";
import { stillHolds } from "./phase.ts";
import type { RemapRecord, RemapState, Wait } from "./record.ts";
import { amend, type Context, type EventOf, refused, type StateIn, type Step, stay, store } from "./transition.ts";
import type { View } from "./waits.ts";
import { lackOf } from "./world.ts";

type Shared = Pick<RemapRecord, "policy" | "ramp">;

/** The policy and the ramp with which a remap begins. */
export function firstShare(policy: RemapPolicy): Shared {
  if (policy.rampMs === undefined) return { policy };
  return towards({ ...policy, sharePercent: policy.sharePercent ?? 0 }, 100, policy.rampMs);
}

function towards(policy: RemapPolicy, toPercent: number, rampMs: number): Shared {
  const { sharePercent = 100 } = policy;
  if (rampMs === 0 || toPercent === sharePercent) return { policy: { ...policy, sharePercent: toPercent } };
  const stepMs = rampMs / Math.abs(toPercent - sharePercent);
  return { policy: { ...policy, sharePercent }, ramp: { toPercent, stepMs } };
}

/** What the share adds to the address at an agent. A cut gives all new flows to the target. */
export function shareAt(name: string, remaps: AddressRemaps): Pick<AgentAddress, "share" | "compared"> {
  const { pending, flipped } = remaps;
  const isArmed = pending?.record.phase.kind === "arming" && pending.record.relay === undefined;
  const record = (isArmed && pending.record.target === name ? pending : flipped[0])?.record;
  if (record?.policy.sharePercent === undefined || !stillHolds(record)) return {};
  const { source, target, policy } = record;
  const percent = isCutOrdered(record) ? 100 : (policy.sharePercent ?? 100);
  return {
    ...(entryOf(record).instance === name && { share: { percent, source } }),
    ...((name === source || name === target) && { compared: record.generation }),
  };
}

export function orderShare(state: StateIn<"draining">, event: EventOf<"share">, { view }: Context): Step {
  const { percent, rampMs = 0 } = event;
  const { ramp: _ended, ...record } = state.record;
  const [refusal] = [
    ...policyRefusals({ sharePercent: percent, rampMs }),
    ...lackOf("share", [record.source, record.target, entryOf(record).instance], view.world),
  ];
  if (refusal !== undefined) return refused(state, refusal.code, refusal.message);
  if (view.later.exists) return refused(state, "WRONG_PHASE", `a later remap has moved ${record.address} on`);
  if (isCutOrdered(record) || record.phase.retiring === true)
    return refused(state, "WRONG_PHASE", `the drain of ${record.source} is ending, so it takes no new connections`);
  const waits = state.live.waits.filter(({ kind }) => kind !== "share");
  return store(amend({ ...state, record }, { rampedMs: undefined, waits }), towards(record.policy, percent, rampMs));
}

/** A rising ramp pauses while a check does not pass. Any ramp pauses while no agent can apply the share. */
export function advanceRamp(state: RemapState, { view, now }: Context): Step {
  const { ramp, ...record } = state.record;
  if (ramp === undefined) return stay(state);
  if (view.later.exists || isCutOrdered(record)) return store({ ...state, record });
  const percent = record.policy.sharePercent ?? 100;
  const direction = Math.sign(ramp.toPercent - percent);
  const isApplied = view.world.agents.get(view.later.holder)?.connected === true;
  if (!isApplied || (direction > 0 && checkWaits(state).length > 0)) return stay(amend(state, { rampedMs: undefined }));
  const { rampedMs = now.monotonicMs } = state.live;
  const steps = Math.min(Math.abs(ramp.toPercent - percent), Math.floor((now.monotonicMs - rampedMs) / ramp.stepMs));
  const stepped = amend(state, { rampedMs: rampedMs + steps * ramp.stepMs });
  if (steps === 0) return stay(stepped);
  const policy = { ...record.policy, sharePercent: percent + direction * steps };
  return store(policy.sharePercent === ramp.toPercent ? { ...stepped, record } : stepped, { policy });
}

/** The source is not free while it gets new flows. */
export function shareWaits({ record }: RemapState, { later }: View): Wait[] {
  const { target, ramp, policy } = record;
  const { sharePercent = 100 } = policy;
  if ((sharePercent === 100 && ramp === undefined) || later.exists || isCutOrdered(record)) return [];
  const next = ramp === undefined ? "raise it with baton remaps share" : `a ramp takes it to ${ramp.toPercent}%`;
  return [{ node: target, what: `to get all new connections: its share is ${sharePercent}%; ${next}`, kind: "share" }];
}

export function noteSides<S extends RemapState>(state: S, { world, later }: View): S {
  const { record, live } = state;
  if (record.policy.sharePercent === undefined || later.exists) return state;
  const countsOf = (side: "source" | "target") => {
    const report = entryWith(world.agents.get(record[side])?.status.sides, "address", record.address);
    const { accepted = 0, refused: refusals = 0, resets = 0 } = report ?? live.sides?.[side] ?? {};
    return { accepted, refused: refusals, resets };
  };
  return amend(state, { sides: { source: countsOf("source"), target: countsOf("target") } });
}
