/** Collects what `baton remap --dry-run` says about each move of a plan. */
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { CallFailed } from "../../../src/cluster/rpc/client/failover.ts";
import type { BatonError } from "../../../src/core/api/error.ts";
import { type PlannedMove, parallelDefault } from "../../../src/core/api/evacuation.ts";
import { previewWithOptionNames } from "../../../src/core/api/option-names.ts";
import type { RemapPolicy } from "../../../src/core/api/policy.ts";

export interface PlanFindings {
  readonly warnings: readonly string[];
  readonly refusals: readonly BatonError[];
  /** By address, if the trackers know the number. */
  readonly connections?: ReadonlyMap<string, number>;
}

/** Each finding appears once. A plan needs no trackers, so a preview that fails is only a warning. */
export async function previewMoves(
  coordinators: BatonClient,
  moves: readonly PlannedMove[],
  policy: Partial<RemapPolicy>,
): Promise<PlanFindings> {
  const warnings = new Set<string>();
  const refusals = new Map<string, BatonError>();
  const connections = new Map<string, number>();
  try {
    for (let start = 0; start < moves.length; start += parallelDefault) {
      const batch = moves.slice(start, start + parallelDefault);
      const previews = await Promise.all(batch.map((move) => coordinators.previewRemap({ ...move, policy })));
      for (const preview of previews.map(previewWithOptionNames)) {
        if (!preview.flowsUnknown) connections.set(preview.address, preview.flows);
        for (const warning of preview.warnings ?? []) warnings.add(warning);
        for (const refusal of preview.refusals) refusals.set(refusal.message, refusal);
      }
    }
  } catch (error) {
    if (!(error instanceof CallFailed)) throw error;
    warnings.add(`baton could not preview the remaps: ${error.message}`);
  }
  return { warnings: [...warnings], refusals: [...refusals.values()], connections };
}
