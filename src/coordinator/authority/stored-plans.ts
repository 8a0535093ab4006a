/** The plans of the control hosts, as access records. So every coordinator has them on its disk, also while NATS is closed. */
import type { Result } from "../../core/api/result.ts";
import type { ControlPlan } from "../control-hosts/plan.ts";
import { type PlanLog, planKey } from "../control-hosts/plan-log.ts";
import type { AccessStore } from "./access-store.ts";
import type { AccessRecords } from "./records.ts";

export class StoredPlans implements PlanLog {
  readonly #records: AccessRecords;
  readonly #store: AccessStore;
  readonly #apply: () => Promise<void>;

  constructor(records: AccessRecords, store: AccessStore, apply: () => Promise<void>) {
    this.#records = records;
    this.#store = store;
    this.#apply = apply;
  }

  get plan(): ControlPlan | undefined {
    let newest: ControlPlan | undefined;
    for (const plan of this.all) if (plan.number > (newest?.number ?? 0)) newest = plan;
    return newest;
  }

  get all(): readonly ControlPlan[] {
    return this.#records.all("control").map(([, plan]) => plan);
  }

  createPlan(plan: ControlPlan): Promise<Result<"created" | "taken">> {
    return this.#store.create(planKey(plan), plan);
  }

  async adoptPlan(plan: ControlPlan): Promise<void> {
    this.#records.add(planKey(plan), JSON.stringify(plan));
    await this.#apply();
  }
}
