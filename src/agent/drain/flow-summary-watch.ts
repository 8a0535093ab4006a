/** Groups the flows of the addresses that are leaving this host. */

import type { IpAddress } from "../../core/flow/address.ts";
import type { Flow } from "../../core/flow/flow.ts";
import { FlowSummary } from "../../core/flow/flow-summary.ts";
import { isSelected } from "../../core/flow/port.ts";
import type { AgentAddress, AgentState } from "../../core/node/state.ts";
import type { FlowSummaryReport } from "../../core/node/status.ts";
import type { Clock } from "../../runtime/clock.ts";
import { eachInSlices } from "../../runtime/slices.ts";
import { WorkCost } from "../../runtime/work-cost.ts";
import { leastPeriodMs, shareOf } from "./budget.ts";

export interface FlowSummaryWatchParts {
  flowsOf(address: IpAddress): Iterable<Flow>;
  readonly onChange: () => void;
  readonly clock: Clock;
}

const intervalMs = 1_000;

export class FlowSummaryWatch implements Disposable {
  readonly #parts: FlowSummaryWatchParts;
  readonly #closed = new AbortController();
  readonly #cost = new WorkCost();
  #reports: readonly FlowSummaryReport[] = [];
  #dueMs = 0;

  constructor(parts: FlowSummaryWatchParts) {
    this.#parts = parts;
  }

  /** Starts a count if one is due. The owner's end of a link shows that an address is about to leave. */
  count({ addresses, links }: AgentState): void {
    const owned = new Set(links.flatMap(({ ownerEnd, localPrivate }) => (ownerEnd ? [localPrivate] : [])));
    const leaving = addresses.filter(
      ({ watchDrain, egress, private: own }) => watchDrain || (owned.has(own) && egress.kind !== "relayed"),
    );
    const startMs = this.#parts.clock.monotonicMs();
    if (startMs < this.#dueMs || leaving.length + this.#reports.length === 0) return;
    this.#dueMs = Number.POSITIVE_INFINITY;
    void this.#countAll(leaving)
      .catch(() => 0)
      .then((flows) => {
        const tookMs = this.#parts.clock.monotonicMs() - startMs;
        const leastMs = Math.max(intervalMs, leastPeriodMs("summaries", flows));
        const periodMs = this.#cost.periodMs(tookMs, shareOf("summaries", tookMs), leastMs);
        this.#dueMs = leaving.length === 0 ? 0 : startMs + periodMs;
      });
  }

  reports(): readonly FlowSummaryReport[] {
    return this.#reports;
  }

  [Symbol.dispose](): void {
    this.#closed.abort(new Error("the agent is stopping"));
  }

  /** Returns the number of flows that it has read. */
  async #countAll(leaving: readonly AgentAddress[]): Promise<number> {
    let flows = 0;
    const reports: FlowSummaryReport[] = [];
    for (const { address, moving } of leaving) {
      const summary = new FlowSummary(this.#parts.clock.nowMs());
      const take = (flow: Flow): void => {
        flows++;
        if (isSelected(moving, flow.key.protocol, flow.key.port)) summary.add(flow);
      };
      await eachInSlices(this.#parts.flowsOf(address), take, {
        sliceMs: 2,
        itemsPerLook: 64,
        signal: this.#closed.signal,
      });
      reports.push({ address, ...summary.groups() });
    }
    if (JSON.stringify(reports) === JSON.stringify(this.#reports)) return flows;
    this.#reports = reports;
    this.#parts.onChange();
    return flows;
  }
}
