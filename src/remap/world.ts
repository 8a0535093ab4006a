/** What the coordinator knows about the nodes. Projections and checklists are computed from it. */
import type { AgentState, GatewayState } from "../node/state.ts";
import type { NodeFault, NodeHello, NodeStatus } from "../node/status.ts";

export interface NodeFacts<State> {
  readonly name: string;
  readonly connected: boolean;
  /** The node's latest hello; absent if none has arrived since this coordinator became the leader. */
  readonly hello?: NodeHello;
  /** The state of the current term that the node has applied to its kernel; absent until the node acknowledges one. */
  readonly applied?: State;
  readonly status: NodeStatus;
  /** Parts of the newest desired state that the node could not apply. */
  readonly faults: readonly NodeFault[];
}

export type AgentFacts = NodeFacts<AgentState>;
export type GatewayFacts = NodeFacts<GatewayState>;

/** All nodes that have ever connected and were not removed by an operator. */
export interface World {
  readonly agents: ReadonlyMap<string, AgentFacts>;
  readonly gateways: ReadonlyMap<string, GatewayFacts>;
}

/** The node is known, and has not connected since this coordinator became the leader. */
export function isUnheard({ agents, gateways }: World, name: string): boolean {
  const facts = agents.get(name) ?? gateways.get(name);
  return facts !== undefined && facts.hello === undefined;
}
