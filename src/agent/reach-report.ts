/** Calls the services that the leader's order names, and reports those that this host can't reach. */
import type { ReachWatch, ReachWatchOptions } from "../cluster/reach/reach-watch.ts";
import type { WatchOrder } from "../core/node/state.ts";
import type { NodeStatus } from "../core/node/status.ts";
import type { Need } from "../core/reach/needs.ts";
import type { AgentPart } from "./agent-part.ts";

export class ReachReport implements AgentPart, Disposable {
  readonly #watch: ReachWatch;
  #needs: readonly Need[] = [];

  constructor(open: (needs: ReachWatchOptions["needs"]) => ReachWatch) {
    this.#watch = open(() => this.#needs);
  }

  watch({ needs = [] }: WatchOrder): void {
    if (JSON.stringify(needs) === JSON.stringify(this.#needs)) return;
    this.#needs = needs;
    this.#watch.refresh();
  }

  report(): Pick<NodeStatus, "unreached"> {
    const { unreached } = this.#watch;
    return unreached.length > 0 ? { unreached } : {};
  }

  [Symbol.dispose](): void {
    this.#watch[Symbol.dispose]();
  }
}
