/** Collects what `baton remap --dry-run` says about each move of a plan. Every dry run of a drain or a resume asks here. */
import type { Check } from "../../../../core/api/check.ts";
import type { BatonError } from "../../../../core/api/error.ts";
import { type PlannedMove, parallelDefault } from "../../../../core/api/evacuation.ts";
import type { HostReport } from "../../../../core/api/maintenance.ts";
import { previewWithOptionNames } from "../../../../core/api/option-names.ts";
import type { RemapPolicy } from "../../../../core/api/policy.ts";
import type { RemapPreview } from "../../../../core/api/remap.ts";
import type { AddressView } from "../../../../core/api/views.ts";
import { leavingShardsNotice, untestedNotice } from "../../../../core/maintenance/dry-run.ts";
import { CallFailed } from "../failover.ts";
import { type Bounds, callFailed, type HostCalls } from "./calls.ts";
import type { HostContext, HostPlan } from "./host-steps.ts";

export interface PlanFindings {
  readonly warnings: readonly string[];
  readonly refusals: readonly BatonError[];
  /** By address, if the trackers know the number. */
  readonly connections: ReadonlyMap<string, number>;
  /** Sentences about what only the moves themselves would test. */
  readonly untested: readonly string[];
}

/** Each finding appears once. A plan needs no trackers, so a preview that fails is only a warning. */
export async function previewMoves(
  calls: Pick<HostCalls, "previewRemap" | "listAddresses">,
  { moves, policy }: { readonly moves: readonly PlannedMove[]; readonly policy: Partial<RemapPolicy> },
  bounds: Bounds,
): Promise<PlanFindings> {
  const previews: RemapPreview[] = [];
  const faults: string[] = [];
  let addresses: readonly AddressView[] = [];
  try {
    for (let start = 0; start < moves.length; start += parallelDefault) {
      const batch = moves.slice(start, start + parallelDefault);
      const answers = await Promise.all(batch.map((move) => calls.previewRemap({ ...move, policy }, bounds)));
      previews.push(...answers.map(previewWithOptionNames));
    }
    if (previews.some((one) => one.policy.checks?.length)) addresses = await calls.listAddresses({}, bounds);
  } catch (error) {
    if (!(error instanceof CallFailed)) throw error;
    faults.push(`baton could not preview the remaps: ${error.message}`);
  }
  const views = new Map<string, AddressView>(addresses.map((view) => [view.address, view]));
  const checks = new Set(previews.flatMap((one) => checksNotRun(one, views.get(one.address))));
  return {
    warnings: [...new Set([...previews.flatMap((one) => one.warnings ?? []), ...faults])],
    refusals: [...new Map(previews.flatMap((one) => one.refusals).map((one) => [one.message, one])).values()],
    connections: new Map(previews.flatMap((one) => (one.flowsUnknown ? [] : [[one.address, one.flows]]))),
    untested: moves.length === 0 ? [] : untestedNotice([...checks]),
  };
}

/** Before a remap begins, only a standby runs checks, and only those that are stored with the address. */
function checksNotRun({ target, policy }: RemapPreview, view: AddressView | undefined): readonly Check[] {
  const running = view?.standbys?.includes(target) ? (view.checks ?? []) : [];
  return (policy.checks ?? []).filter((check) => !running.includes(check));
}

/** The result of a dry run for a program. Throws CallFailed if a remap would be refused. */
export async function reportOfDryRun(context: HostContext, { plan, facts, verdict }: HostPlan): Promise<HostReport> {
  const { warnings, refusals, untested } = await previewMoves(context.calls, plan, { signal: context.signal });
  if (refusals[0] !== undefined) throw callFailed(refusals[0]);
  const ofShards = plan.undo ? [] : leavingShardsNotice(facts);
  return { moves: plan.moves, notices: [...ofShards, ...verdict.notices, ...warnings, ...untested] };
}
