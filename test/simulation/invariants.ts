/**
 * Invariants that must hold at every moment of a run. Each violation is recorded with its time and the nodes concerned.
 */
import type { MemberEvent } from "../../src/cluster/gossip/member.ts";
import { alive, type Belief, dead, left, suspect, unknown } from "./beliefs.ts";
import type { SimulatedNode } from "./node.ts";

/** Maximum number of recorded violations. */
const violationsMax = 20;

export class Invariants {
  readonly #nodes: number;
  readonly #incarnations: Float64Array;
  readonly violations: string[] = [];

  constructor(nodes: number) {
    this.#nodes = nodes;
    this.#incarnations = new Float64Array(nodes * nodes);
  }

  /** Clears what a process has seen, because it has just started. */
  forget(holder: number): void {
    this.#incarnations.fill(0, holder * this.#nodes, (holder + 1) * this.#nodes);
  }

  incarnationsGrow(holder: number, subject: number, event: MemberEvent, nowMs: number): void {
    const index = holder * this.#nodes + subject;
    const before = this.#incarnations[index] ?? 0;
    const { incarnation } = event.member;
    if (incarnation < before)
      this.violate(nowMs, `incarnation of node-${subject} fell from ${before} to ${incarnation} at node-${holder}`);
    this.#incarnations[index] = incarnation;
  }

  /** Checks that a node has at most one queued rumour per member, because a newer one replaces the older one. */
  queuesAreBounded(nodes: readonly SimulatedNode[], nowMs: number): void {
    for (const { machine, process, index } of nodes)
      if (process === "running" && machine.rumoursQueued > nodes.length)
        this.violate(nowMs, `node-${index} has ${machine.rumoursQueued} rumours queued about ${nodes.length} members`);
  }

  /** Checks that a node's events report every change, so that a subscriber knows the same states as the node. */
  eventsAreComplete(node: SimulatedNode, beliefOf: (name: string) => Belief | undefined, nowMs: number): void {
    for (const member of node.machine.members()) {
      if (member.profile.name === node.profile.name) continue;
      const reported = beliefOf(member.profile.name);
      if (reported !== undefined && reported !== stateBeliefs[member.state])
        this.violate(
          nowMs,
          `node-${node.index} considers ${member.profile.name} ${member.state}, but reported ${words[reported]}`,
        );
    }
  }

  violate(nowMs: number, what: string): void {
    if (this.violations.length < violationsMax) this.violations.push(`${(nowMs / 1000).toFixed(3)} s: ${what}`);
  }
}

const stateBeliefs = { alive, suspect, dead, left } as const;
const words = { [unknown]: "nothing", [alive]: "alive", [suspect]: "suspect", [dead]: "dead", [left]: "left" } as const;
