/** Decides what keeps an instance from being removed from its cluster (SPEC W14). */
import type { Remap } from "../api/remap.ts";
import { type Use, useCause } from "../api/use.ts";

/** An `offline` host may still serve clients, because only its agent may have stopped. An operator has said that a `dead` one is off. */
export type Presence = "connected" | "offline" | "dead";

export function obstaclesToRemoval(
  uses: readonly Use[],
  openRemaps: readonly Pick<Remap, "id" | "phase">[],
  host: Presence,
): readonly Use[] {
  if (host === "connected") return uses;
  const phases = new Map(openRemaps.map(({ id, phase }) => [id, phase]));
  return uses.filter((use) => {
    if (use.kind !== "leaving") return host === "offline" || useCause(use) !== "floating-in-use";
    // A remap that finalizes forwards no connection, and waits only for the host to remove its rules.
    const phase = phases.get(use.remap ?? "") ?? "finalizing";
    return phase !== "finalizing" && !(phase === "draining" && host === "dead");
  });
}
