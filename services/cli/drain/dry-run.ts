/** Shows what the previews of a drain or a resume have found. The library returns the same sentences as notices. */
import type { PlanFindings } from "../../../src/cluster/rpc/client/maintenance/preview.ts";
import type { EvacuationPlan } from "../../../src/core/api/evacuation.ts";
import type { JsonObject } from "../../../src/core/api/json.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { planJson } from "../render/evacuation.ts";
import type { Story } from "./story.ts";

export function dryRunJson(plan: EvacuationPlan, findings: PlanFindings): JsonObject {
  return { dryRun: true, ...planJson(plan, findings), untested: findings.untested };
}

export function showFindings(story: Story, { warnings, untested }: PlanFindings): void {
  for (const warning of warnings) story.note(`warning: ${warning}`);
  story.say(untested);
}

export function expectNoRefusal({ refusals: [refusal] }: PlanFindings): void {
  if (refusal !== undefined) throw new CommandFailed(exitCodes.refused, refusal.message);
}
