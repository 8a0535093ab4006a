/** What the coordinator knows about the nodes. Projections and checklists are computed from it. */

import type { BatonError } from "../api/error.ts";
import type { AgentState, GatewayState } from "../node/state.ts";
import type { NodeFault, NodeFeature, NodeHello, NodeStatus } from "../node/status.ts";
import type { Reach } from "../reach/moves.ts";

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
  /** The instances in a drain that could still be undone, so that it waits for evidence of clients. A shutdown is none. */
  readonly awaitingClients?: ReadonlySet<string> | undefined;
  /** Absent until the leader has looked. */
  readonly reach?: Reach | undefined;
}

function nodeOf({ agents, gateways }: World, name: string): NodeFacts<unknown> | undefined {
  return agents.get(name) ?? gateways.get(name);
}

/** The node is known, and has not connected since this coordinator became the leader. */
export function isUnheard(world: World, name: string): boolean {
  const facts = nodeOf(world, name);
  return facts !== undefined && facts.hello === undefined;
}

const featureTexts: Readonly<Record<NodeFeature, string>> = {
  relay: "policy.steer=source",
  ports: "port mappings",
  "relay-options": "a relay with affinity or port mappings",
  edges: "addresses without gateways",
  checks: "checks",
  "url-checks": "checks with HTTPS or a host name",
  share: "a share",
  owners: "fresh look-ups of owners",
  cuts: "gradual and partial cuts",
  failover: "failover",
  tries: "test connections",
  claims: "takeovers without a leader",
  elements: "rules that addresses share",
};

/** A refusal for each of the nodes whose version lacks the feature. */
export function lackOf(feature: NodeFeature, names: readonly string[], world: World): BatonError[] {
  return [...new Set(names)].flatMap((name): BatonError[] => {
    const hello = nodeOf(world, name)?.hello;
    if (hello === undefined || hello.features?.includes(feature)) return [];
    const message = `the version of baton at ${name} does not support ${featureTexts[feature]}: upgrade it`;
    return [{ code: "UNSUPPORTED", message }];
  });
}
