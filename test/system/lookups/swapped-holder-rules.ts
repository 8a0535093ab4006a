/**
 * The holder's rules without two safeguards: the kernel does not learn flows from the owner's packets, and it drops
 * unknown packets from the start. So only the flows that the tracker has named are followed.
 */

import type { AgentAddress, Link } from "../../../src/core/node/state.ts";
import * as right from "../../../src/host/dataplane/agent/holder-rules.ts";
import type { Chain, RuleScope } from "../../../src/host/dataplane/agent/rule-scope.ts";

// biome-ignore lint/performance/noBarrelFile: replaces the whole module
export * from "../../../src/host/dataplane/agent/holder-rules.ts";

export function returnChains(scope: RuleScope, link: Link): Chain[] {
  const learns = (rule: string): boolean => /update @(?:learnt|half)_/.test(rule);
  return right
    .returnChains(scope, link)
    .map((chain) => ({ ...chain, rules: chain.rules.filter((rule) => !learns(rule)) }));
}

export function decisionChains(scope: RuleScope, address: AgentAddress): Chain[] {
  const follows = address.follows.map((follow) => ({ ...follow, settled: true, unknown: "drop" as const }));
  return right.decisionChains(scope, { ...address, follows });
}
