/** How far a caller waits for a remap. */
import type { Remap } from "./remap.ts";

export const remapGoals = ["draining", "completed"] as const;
/** `draining`: new connections go to the target, and the source has counted the old ones. `completed`: the remap has ended. */
export type RemapGoal = (typeof remapGoals)[number];

export function hasEnded({ phase }: Remap): boolean {
  return phase === "completed" || phase === "aborted";
}

/** Also true if the remap was aborted and will never come this far. */
export function hasReached(remap: Remap, goal: RemapGoal): boolean {
  if (hasEnded(remap)) return true;
  if (goal !== "draining") return false;
  return remap.phase === "finalizing" || (remap.phase === "draining" && !expectsCount(remap));
}

/** A working source counts its connections just after the switch. Nobody waits for one that may have failed. */
function expectsCount({ flowsUnknown, policy, failover, error, waitingFor }: Remap): boolean {
  if (!flowsUnknown || !policy.follow || failover !== undefined || error !== undefined) return false;
  return !waitingFor.some(({ cause }) => cause === "source-offline");
}
