/**
 * Decides when the agents of a host with many remaps get their next states (SPEC V40). Pure.
 *
 * Each state costs an agent time that grows with its remaps. So the orders of one remap wait a moment for those of the remaps
 * that are one step behind it, and the agent carries them all out in one transaction.
 */
import { isPending } from "../../core/remap/phase.ts";
import { type RemapState, switchStages } from "../../core/remap/record.ts";

/** From this number of open remaps at a host on, their orders are gathered. */
export const manyRemaps = 8;
/** The longest wait grows with the number of remaps, up to a limit. */
const waitMsEach = 20;
const waitMaxMs = 1_500;

const steps = ["linking", "proving", "arming", ...switchStages, "draining"] as const;

/** An index in {@link steps}; undefined once the remap ends. */
function stepOf({ record, live }: RemapState): number | undefined {
  const { phase } = record;
  if (phase.kind === "preparing") return Number(live.linksUp);
  if (phase.kind === "switching") return steps.indexOf(phase.stage);
  return isPending(record) || phase.kind === "draining"
    ? steps.indexOf(phase.kind as "arming" | "draining")
    : undefined;
}

export class GatheredOrders {
  readonly #agents = new Set<string>();
  readonly #targets = new Set<string>();
  /** The steps whose orders wait. */
  readonly #steps = new Set<number>();
  #sinceMs = 0;

  add(state: RemapState, agents: readonly string[], nowMs: number): void {
    if (this.#agents.size === 0) this.#sinceMs = nowMs;
    for (const name of agents) this.#agents.add(name);
    this.#targets.add(state.record.target);
    const step = stepOf(state);
    if (step !== undefined) this.#steps.add(step);
  }

  /**
   * Returns the agents whose states are due, and forgets them.
   * @param isAtRest no remap is being evaluated or stored
   */
  take(isAtRest: boolean, remapsAt: (target: string) => readonly RemapState[], nowMs: number): readonly string[] {
    if (this.#agents.size === 0) return [];
    const remaps = [...this.#targets].flatMap(remapsAt);
    // Two hosts announce an address until its source has the orders of this stage.
    const isUrgent = this.#steps.has(steps.indexOf("return"));
    // A remap can't catch up while the orders for its own step wait too.
    const isBehind = (state: RemapState): boolean => {
      const step = stepOf(state);
      return step !== undefined && this.#steps.has(step + 1) && !this.#steps.has(step);
    };
    const isComplete = isAtRest && (isUrgent || !remaps.some(isBehind));
    if (!isComplete && nowMs - this.#sinceMs < Math.min(waitMaxMs, waitMsEach * remaps.length)) return [];
    const agents = [...this.#agents];
    for (const set of [this.#agents, this.#targets, this.#steps]) set.clear();
    return agents;
  }
}
