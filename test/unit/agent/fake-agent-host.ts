/** Runs `Agent` on a kernel in memory. The kernel and the disk outlive an agent, so a test can restart it. */

import pino from "pino";
import { AddressFaultReport } from "../../../src/agent/address-fault-report.ts";
import { Agent, type AgentKernel } from "../../../src/agent/agent.ts";
import type { AgentDesired, PartOrder } from "../../../src/agent/agent-part.ts";
import { OwnConnections } from "../../../src/agent/follow/own-connections.ts";
import type { KernelDamage } from "../../../src/agent/kernel/kernel-state.ts";
import { Claims } from "../../../src/core/failover/claims.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { Fence } from "../../../src/core/node/fence.ts";
import type { AgentState } from "../../../src/core/node/state.ts";
import type { LoadReport, NodeStatus } from "../../../src/core/node/status.ts";
import type { ConntrackUsage } from "../../../src/host/kernel/conntrack/conntrack.ts";
import { host } from "../host/dataplane/agent-states.ts";

export class MemoryKernel implements AgentKernel {
  fence: Fence | undefined;
  state: AgentState | undefined;
  restorations = 0;
  readonly sets = { changeElements(): void {} };
  /** The message with which the kernel refuses every state. */
  refusal: string | undefined;
  #rules: KernelDamage["rules"] = "complete";
  readonly #steps: string[];

  constructor(steps: string[]) {
    this.#steps = steps;
  }

  /** Another program changes the rules, or removes the tables with their sets. */
  harm(rules: "damaged" | "lost"): void {
    this.#rules = rules;
    this.state = undefined;
    if (rules === "lost") this.fence = undefined;
  }

  apply(state: AgentState, fence: Fence): void {
    if (this.refusal !== undefined) throw new Error(this.refusal);
    this.#steps.push("write rules");
    this.state = state;
    this.fence = fence;
  }

  begin(): void {
    this.#steps.push("write empty rules");
  }

  hasInherited(link: number): boolean {
    return this.state?.links.some(({ id }) => id === link) === true;
  }

  hasRules(): boolean {
    return this.#rules === "complete";
  }

  damage(): KernelDamage {
    return { rules: this.#rules, routing: [] };
  }

  restored(): void {
    this.#rules = "complete";
    this.restorations++;
  }

  reread(): void {}
  restoreRouting(): void {}
  followRoutes(): void {}
}

export class FakeAgentHost {
  /** What the agents have done, in order. */
  readonly steps: string[] = [];
  readonly kernel = new MemoryKernel(this.steps);
  readonly reports: NodeStatus[] = [];
  saved: AgentDesired | undefined;
  deviceOf: ReadonlyMap<IpAddress, string> = host.deviceOf;
  table: ConntrackUsage | undefined;
  /** The sets of followed flows that the tracker has filled. */
  loads: LoadReport[] = [];

  get status(): NodeStatus | undefined {
    return this.reports.at(-1);
  }

  /** Returns the steps since the last call. */
  takeSteps(): string[] {
    return this.steps.splice(0);
  }

  reboot(): void {
    this.kernel.fence = undefined;
    this.kernel.state = undefined;
  }

  /** Starts an agent as its process does. Without `parts`, the agent has one part, which notes each state. */
  start(parts: Partial<PartOrder> = {}): Agent {
    const log = pino({ level: "silent" });
    const step = (name: string) => (): void => void this.steps.push(name);
    const abilities = () => ({ deviceOf: this.deviceOf, channels: ["direct" as const], failureOf: () => undefined });
    const agent = new Agent({
      parts: { sync: [{ sync: step("sync parts") }], watch: [], tick: [], tickWithRules: [], ...parts },
      kernel: this.kernel,
      own: new OwnConnections({
        kernel: {
          keysOf: () => [],
          changeElements: step("write bound ports"),
          changeSets: step("keep own connections"),
        },
        boundPorts: () => new Map(),
        sockets: () => [],
        sweepEntries: () => [],
      }),
      unserved: new AddressFaultReport(abilities, log),
      observer: { tick: () => undefined, onOverflow: step("list flows again") },
      tracking: { refusal: () => undefined },
      followSets: { loads: () => this.loads, refill: step("refill followed flows") },
      relayClients: { sync: () => undefined, forget: () => undefined },
      services: { withoutSilent: (state) => state },
      edges: {
        sync: step("announce"),
        announce: step("announce"),
        tick: () => undefined,
        reports: () => ({ proofs: [] }),
      },
      keeper: { claims: new Claims(() => new Set()), round: () => ({ announced: [], hasNews: false }) },
      sshTunnels: undefined,
      removals: { note: () => undefined },
      kept: {
        behind: false,
        keep: (desired) => {
          this.steps.push("save");
          this.saved = desired;
        },
      },
      trackedConnections: () => this.table,
      report: (status) => {
        this.steps.push("report");
        this.reports.push(status);
      },
      log,
    });
    if (this.saved !== undefined) agent.resume(this.saved);
    return agent;
  }
}
