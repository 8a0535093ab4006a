/** The interface of the agent's parts that follow its state. services/agent/part-order.ts lists them. */

import type { DesiredStateOf } from "../cluster/rpc/codec/desired-state.ts";
import type { AgentState, WatchOrder } from "../core/node/state.ts";
import { emptyStatus, type NodeStatus } from "../core/node/status.ts";

export type AgentDesired = DesiredStateOf<"agent">;

export interface Tick {
  /** The last accepted state, as the coordinator has sent it. Undefined before the first one. */
  readonly desired: AgentDesired | undefined;
  /** The state in the kernel. Undefined before the first one. */
  readonly state: AgentState | undefined;
  /** Whether work with this period is due. A tick is a quarter of a second. */
  isDue(periodTicks: number): boolean;
}

export interface AgentPart {
  /** Called after the kernel has got a state. The same state may come again. */
  sync?(state: AgentState): void;
  /** Called with each watch order of a coordinator. */
  watch?(order: WatchOrder): void;
  /** Returns whether the part's report has changed. */
  tick?(tick: Tick): boolean;
  /** The part's fields of the agent's status. */
  report?(): Partial<NodeStatus>;
  /** Whether the part needs every tick. An idle agent ticks once in two seconds. */
  isBusy?(): boolean;
}

type PartsWith<Method extends keyof AgentPart> = readonly (AgentPart & Required<Pick<AgentPart, Method>>)[];

/** The order in which the agent calls its parts. It calls `report` and `isBusy` of each part that is in any list. */
export interface PartOrder {
  readonly sync: PartsWith<"sync">;
  readonly watch: PartsWith<"watch">;
  /** The agent reports after each of these parts whose report has changed. */
  readonly tick: PartsWith<"tick">;
  /**
   * These parts follow those of `tick`, and only while the kernel has a state. They may throw if another program has
   * just removed the rules, which the agent then restores. The agent reports once for all of them.
   */
  readonly tickWithRules: PartsWith<"tick">;
}

export function partsIn({ sync, watch, tick, tickWithRules }: PartOrder): readonly AgentPart[] {
  return [...new Set([...sync, ...watch, ...tick, ...tickWithRules])];
}

/** Several reports may have `faults` and `loads`, which are joined. Each other field belongs to one report. */
export function mergeReports(reports: readonly Partial<NodeStatus>[]): NodeStatus {
  const status = { ...emptyStatus };
  for (const report of reports) Object.assign(status, report);
  return {
    ...status,
    faults: reports.flatMap(({ faults = [] }) => faults),
    loads: reports.flatMap(({ loads = [] }) => loads),
  };
}
