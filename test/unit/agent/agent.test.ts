/** Fences that a restarted agent reports if its kernel holds a state of an earlier run. */

import pino from "pino";
import { describe, expect, it } from "vitest";
import { Agent, type AgentParts } from "../../../src/agent/agent.ts";
import type { DesiredState } from "../../../src/cluster/rpc/codec/node-codec.ts";
import { TermHistory } from "../../../src/coordinator/election/term-history.ts";
import { FencedNode } from "../../../src/coordinator/nodes/fenced-node.ts";
import { type Fence, judgeFence } from "../../../src/core/node/fence.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { FakeNode } from "../../support/fake-node.ts";
import { agentState } from "../host/dataplane/agent-states.ts";

const state = agentState([], []);
const inKernel: Fence = { term: 3n, leader: "c1", generation: 57n, digest: "ab".repeat(32) };
const onDisk: Fence = { ...inKernel, generation: 50n, digest: "cd".repeat(32) };

/** An agent that starts with a saved state older than the kernel's, and therefore does not apply it. */
function startedBeside(kernel: Fence): Agent {
  const log = pino({ level: "silent" });
  const agent = new Agent({ kernel: { fence: kernel }, log } as unknown as AgentParts);
  agent.resume({ kind: "agent", state, fence: onDisk });
  return agent;
}

describe("an agent whose kernel has a newer state than its disk", () => {
  it.each([
    ["that is newly elected", 4n, "c2"],
    ["that sent the state in the kernel", 3n, "c1"],
  ])("accepts the next state of a leader %s (F2)", (_which, term, name) => {
    const agent = startedBeside(inKernel);
    const sent: DesiredState[] = [];
    const history = new TermHistory(new Map([[3n, { leader: "c1", lease: "00" }]]), 0n);
    const node = new FencedNode("vm-a", "agent", { term, name, lease: "00", history });
    node.want({ kind: "agent", state });
    const { standing } = agent;
    const hello = { ...new FakeNode("vm-a", "agent", 11).hello(), ...(standing && { held: standing }) };
    const session = { send: (desired: DesiredState) => void sent.push(desired), end: () => undefined };
    expect(node.connect(hello, session, systemClock)).toBeUndefined();
    expect(sent.map(({ fence }) => judgeFence(inKernel, fence).kind)).toEqual(["apply"]);
    expect(node.facts().applied).toBeUndefined();
  });

  it("does not report an applied state", () => {
    expect(startedBeside(inKernel).fence).toBeUndefined();
  });
});
