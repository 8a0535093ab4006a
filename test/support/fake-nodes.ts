/** The agents and gateways of a fake cluster, and the proofs that pass between them. */
import { FakeNode } from "./fake-node.ts";

export interface FakeNodesOptions {
  readonly instances?: number;
  readonly gateways?: number;
}

export class FakeNodes {
  readonly agents: readonly FakeNode[];
  readonly gateways: readonly FakeNode[];

  constructor(options: FakeNodesOptions) {
    const letters = "abcdefghijklmnopqrstuvwxyz".slice(0, options.instances ?? 2);
    const names = Array.from(letters, (letter) => `vm-${letter}`);
    this.agents = names.map((name, index) => new FakeNode(name, "agent", index + 11));
    this.gateways = Array.from(
      { length: options.gateways ?? 1 },
      (_, i) => new FakeNode(`gw${i + 1}`, "gateway", i + 1),
    );
  }

  get nodes(): readonly FakeNode[] {
    return [...this.agents, ...this.gateways];
  }

  node(name: string): FakeNode {
    const found = this.nodes.find((candidate) => candidate.name === name);
    if (found === undefined) throw new Error(name);
    return found;
  }

  /** Nodes send their proofs. A gateway's proof with a complete path arrives at the first gateway. */
  prove(): void {
    const links = this.agents.map(({ agentState }) => new Set(agentState?.links.map(({ id }) => id)));
    for (const sender of this.nodes) {
      for (const proof of (sender.gatewayState ?? sender.agentState)?.proofs ?? []) {
        const ends = links.filter((ids) => ids.has(proof.link));
        const receiver = sender.kind === "gateway" ? this.gateways[0] : sender;
        if (ends.length === 2 && sender.mtu >= proof.mtu) receiver?.noteProof(proof.id, sender.name, proof.mtu);
      }
    }
  }
}
