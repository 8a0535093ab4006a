/** Tells the leader that a long snapshot or a long load of flows advances, so that the remap that waits for it does not time out. */
import type { NodeStatus } from "../../core/node/status.ts";
import type { AgentPart, Tick } from "../agent-part.ts";

/** One second. */
const reportTicks = 4;

export class TransferReport implements AgentPart {
  readonly #count: () => number;
  #reported = 0;

  /** `count`: the flows that the agent has published in snapshots or loaded from trackers since its start. */
  constructor(count: () => number) {
    this.#count = count;
  }

  tick({ isDue }: Tick): boolean {
    const before = this.#reported;
    if (isDue(reportTicks)) this.#reported = this.#count();
    return this.#reported !== before;
  }

  report(): Partial<NodeStatus> {
    return this.#reported === 0 ? {} : { flowsTransferred: this.#reported };
  }
}
