/** What the agent's process has opened before it creates the agent's parts. */

import type { AgentConfig } from "../../src/agent/config.ts";
import type { Hosting } from "../../src/agent/hosting/hosting.ts";
import type { KernelState } from "../../src/agent/kernel/kernel-state.ts";
import type { Logger } from "../../src/runtime/log.ts";
import type { ClusterFloating } from "./cluster-floating.ts";

export interface Surroundings {
  readonly config: AgentConfig;
  readonly kernel: KernelState;
  readonly log: Logger;
  readonly stateFile: string;
  /** Undefined if this agent does not host a tracker. */
  readonly hosting: Hosting | undefined;
  readonly floating: ClusterFloating;
  /**
   * Called when a part that the agent needs has failed. The process then exits, and the service manager restarts it.
   */
  fail(error: Error): void;
}
