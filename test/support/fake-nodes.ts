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

  /** Gateways send their proofs. A proof with a complete path arrives at the first gateway. */
  prove(): void {
    for (const gateway of this.gateways) {
      for (const proof of gateway.gatewayState?.proofs ?? []) {
        const ends = this.agents.filter((agent) => agent.agentState?.links.some(({ id }) => id === proof.link));
        if (ends.length === 2 && gateway.mtu >= proof.mtu)
          this.gateways[0]?.noteProof(proof.id, gateway.name, proof.mtu);
      }
    }
  }
}
