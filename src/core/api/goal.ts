/** How far a caller waits for a remap. */
import type { Remap } from "./remap.ts";

/** `draining`: new connections go to the target. `completed`: the remap has ended. */
export type RemapGoal = "draining" | "completed";

export function hasEnded({ phase }: Remap): boolean {
  return phase === "completed" || phase === "aborted";
}

/** Also true if the remap was aborted and will never come this far. */
export function hasReached(remap: Remap, goal: RemapGoal): boolean {
  if (hasEnded(remap)) return true;
  return goal === "draining" && (remap.phase === "draining" || remap.phase === "finalizing");
}
