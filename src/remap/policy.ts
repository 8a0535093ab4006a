/** Checks of a remap's policy that do not depend on the state of the cluster. */
import type { BatonError } from "../api/error.ts";
import type { RemapPolicy } from "../api/policy.ts";

const lingerMaxMs = 3_600_000;
const udpIdleMs = { min: 1_000, max: 3_600_000 } as const;
/** 30 days. */
const deadlineMaxMs = 2_592_000_000;
const affinityMaxMs = 86_400_000;

export function policyRefusals(policy: RemapPolicy): readonly BatonError[] {
  const refusals: BatonError[] = [];
  if (policy.lingerMs > lingerMaxMs)
    refusals.push(invalid(`linger must be at most ${lingerMaxMs} ms, not ${policy.lingerMs}`));
  const idleMs = policy.udp?.idleMs ?? udpIdleMs.min;
  if (idleMs < udpIdleMs.min || idleMs > udpIdleMs.max)
    refusals.push(invalid(`the idle time of UDP must be ${udpIdleMs.min} to ${udpIdleMs.max} ms, not ${idleMs}`));
  if ((policy.clientAffinityMs ?? 0) > affinityMaxMs)
    refusals.push(invalid(`affinity grace must be at most ${affinityMaxMs} ms, not ${policy.clientAffinityMs}`));
  const late = deadlineRefusal(policy.deadlineMs);
  if (late !== undefined) refusals.push(late);
  return refusals;
}

/**
 * `deadlineMs` counts from the start of the drain, or from now if an operator moves the deadline; undefined: no
 * deadline.
 */
export function deadlineRefusal(deadlineMs: number | undefined): BatonError | undefined {
  if (deadlineMs === undefined || deadlineMs <= deadlineMaxMs) return undefined;
  return invalid(`deadline must be at most ${deadlineMaxMs} ms, not ${deadlineMs}`);
}

function invalid(message: string): BatonError {
  return { code: "INVALID_ARGUMENT", message };
}
