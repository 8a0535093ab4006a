/** What checklists and edges share: the facts from which they compute, and the wait for one node. */

import type { Check } from "../api/check.ts";
import { entryWith } from "../node/entries.ts";
import type { AgentAddress, AgentState } from "../node/state.ts";
import type { AddressRemaps, Later } from "./address-remaps.ts";
import type { RemapRecord, RemapState, Wait } from "./record.ts";
import type { AgentFacts, NodeFacts, World } from "./world.ts";

/** The facts on which decisions about a remap are based. */
export interface View {
  readonly world: World;
  readonly remaps: AddressRemaps;
  readonly later: Later;
  /** The remaps that move the other addresses of the group. */
  readonly companions?: readonly RemapState[];
  /** The address's own checks that concern what the remap moves. */
  readonly ownChecks?: readonly Check[];
}

export type Test<Facts> = (facts: Facts) => boolean | undefined;

/** An agent that an operator has removed is not waited for. */
export function agentWait(view: View, name: string, what: string, done: Test<AgentFacts>): Wait[] {
  const agent = view.world.agents.get(name);
  return agent === undefined ? [] : nodeWait(agent, what, done);
}

export function nodeWait<State>(node: NodeFacts<State>, what: string, done: Test<NodeFacts<State>>): Wait[] {
  if (done(node) === true) return [];
  return [{ node: node.name, what: node.connected ? what : `${what}; it is not connected`, kind: "node" }];
}

export function addressOf(applied: AgentState | undefined, { address }: RemapRecord): AgentAddress | undefined {
  return entryWith(applied?.addresses, "address", address);
}
