/** Where a coordinator finds the plans of the control plane, and adds one. */
import type { Result } from "../../core/api/result.ts";
import type { ControlPlan } from "./plan.ts";

export interface PlanLog {
  /** The newest plan that this coordinator knows. Undefined: the cluster has never had a second control host. */
  readonly plan: ControlPlan | undefined;
  readonly all: readonly ControlPlan[];
  /** Stores the plan, unless its number is taken. Needs an open store. */
  createPlan(plan: ControlPlan): Promise<Result<"created" | "taken">>;
  /** Keeps a plan that is stored already, and applies it on this host. */
  adoptPlan(plan: ControlPlan): Promise<void>;
}

export function planKey({ number }: ControlPlan): string {
  return `control.${number}`;
}
