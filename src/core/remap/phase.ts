/** Predicates on a remap's phase that several files share. */

import type { RemapPhase } from "../api/remap.ts";
import type { PhaseState, RemapRecord } from "./record.ts";
import { type SwitchStage, switchStages } from "./record.ts";

interface PhaseTraits {
  /** Gateways may already send packets to the target. */
  readonly flipped: boolean;
  readonly ended: boolean;
  /** The nodes must keep what the remap has set up for the source's flows. */
  readonly holds: boolean;
}

const traits: Readonly<Record<RemapPhase, PhaseTraits>> = {
  preparing: { flipped: false, ended: false, holds: true },
  arming: { flipped: false, ended: false, holds: true },
  switching: { flipped: true, ended: false, holds: true },
  draining: { flipped: true, ended: false, holds: true },
  finalizing: { flipped: true, ended: false, holds: false },
  completed: { flipped: true, ended: true, holds: false },
  aborting: { flipped: false, ended: false, holds: false },
  aborted: { flipped: false, ended: true, holds: false },
};

export const isFlipped = (record: RemapRecord): boolean => traits[record.phase.kind].flipped;
export const hasEnded = (record: RemapRecord): boolean => traits[record.phase.kind].ended;
export const stillHolds = (record: RemapRecord): boolean => traits[record.phase.kind].holds;

/** Preparing or arming: an abort still restores the previous state. */
export const isPending = (record: RemapRecord): boolean => stillHolds(record) && !isFlipped(record);

/** The remap ended without its source. If the source comes back, its agent resets the connections that it still has. */
export function isSourceLost({ phase }: RemapRecord): boolean {
  return (phase.kind === "finalizing" || phase.kind === "completed") && phase.outcome === "source-lost";
}

/** The switch has reached this stage, or is complete. */
export function hasReached(phase: PhaseState, stage: SwitchStage): boolean {
  if (phase.kind !== "switching") return traits[phase.kind].flipped;
  return switchStages.indexOf(phase.stage) >= switchStages.indexOf(stage);
}
