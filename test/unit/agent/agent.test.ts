/** How an agent applies, refuses, restores and resumes states, on a kernel in memory. */

import { describe, expect, it } from "vitest";
import type { Agent } from "../../../src/agent/agent.ts";
import type { AgentDesired } from "../../../src/agent/agent-part.ts";
import type { DesiredState } from "../../../src/cluster/rpc/codec/node-codec.ts";
import { TermHistory } from "../../../src/coordinator/election/term-history.ts";
import { FencedNode } from "../../../src/coordinator/nodes/fenced-node.ts";
import { type Fence, judgeFence } from "../../../src/core/node/fence.ts";
import type { AgentState } from "../../../src/core/node/state.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { FakeNode } from "../../support/fake-node.ts";
import { agentState, follow, plain, states, targetLink } from "../host/dataplane/agent-states.ts";
import { FakeAgentHost } from "./fake-agent-host.ts";

const state = agentState([], []);
const inKernel: Fence = { term: 3n, leader: "c1", generation: 57n, digest: "ab".repeat(32) };
const onDisk: Fence = { ...inKernel, generation: 50n, digest: "cd".repeat(32) };

function desired(generation: bigint, state: AgentState, term = 3n): AgentDesired {
  return { kind: "agent", state, fence: { ...inKernel, term, generation } };
}

/** A host whose agent has applied the state with generation 5. */
async function running(state: AgentState): Promise<{ host: FakeAgentHost; agent: Agent }> {
  const host = new FakeAgentHost();
  const agent = host.start();
  await agent.take(desired(5n, state));
  host.takeSteps();
  return { host, agent };
}

/** An agent that starts with a saved state older than the kernel's, and therefore does not apply it. */
function startedBeside(kernel: Fence): Agent {
  const host = new FakeAgentHost();
  host.kernel.fence = kernel;
  host.saved = { kind: "agent", state, fence: onDisk };
  return host.start();
}

describe("an agent that gets a state", () => {
  it("reports as soon as the kernel has it, before its parts and the disk get it", async () => {
    const host = new FakeAgentHost();
    await host.start().take(desired(5n, states.targetArmed));
    expect(host.steps).toEqual([
      "write rules",
      "keep own connections",
      "announce",
      "report",
      "sync parts",
      "report",
      "save",
    ]);
    expect(host.reports[0]).toMatchObject({ applied: { generation: 5n }, faults: [] });
  });

  const twice = agentState([], [targetLink, targetLink]);
  it.each<[string, AgentDesired, (host: FakeAgentHost) => unknown, object]>([
    ["of an older generation", desired(4n, state), () => undefined, { code: "INVALID_ARGUMENT" }],
    ["of an older term", desired(6n, state, 2n), () => undefined, { code: "INVALID_ARGUMENT" }],
    ["that contradicts itself", desired(6n, twice), () => undefined, { message: "link 5 occurs twice" }],
    [
      "that the kernel rejects",
      desired(6n, state),
      (host) => Object.assign(host.kernel, { refusal: "no memory" }),
      { code: "NODE_FAILED", message: "no memory" },
    ],
    [
      "that brings an address to a full connection table",
      desired(6n, states.targetArmed),
      (host) => Object.assign(host, { table: { count: 999, max: 1_000 } }),
      { code: "LIMIT_EXCEEDED", address: plain.address },
    ],
  ])("refuses one %s, and keeps the last one everywhere", async (_which, offered, prepare, fault) => {
    const { host, agent } = await running(states.steady);
    prepare(host);
    await agent.take(offered);
    expect(host.steps).toEqual(["report"]);
    expect(host.status).toMatchObject({ applied: { generation: 5n }, faults: [{ ...fault, fence: offered.fence }] });
    expect([agent.state, host.kernel.state, host.saved?.state]).toEqual([states.steady, states.steady, states.steady]);
  });

  it("stops reporting a refusal when it applies the next state", async () => {
    const { host, agent } = await running(states.steady);
    await agent.take(desired(6n, twice));
    await agent.take(desired(7n, state));
    expect(host.status).toMatchObject({ applied: { generation: 7n }, faults: [] });
  });
});

describe("an agent whose rules another program", () => {
  const isSettled = (host: FakeAgentHost) => host.kernel.state?.addresses[0]?.follows[0]?.settled;

  it("has changed writes them again, and leaves the sets alone", async () => {
    const { host, agent } = await running(states.targetDraining);
    host.kernel.harm("damaged");
    agent.tick();
    expect(host.steps).toEqual(["write rules", "list flows again", "report"]);
    expect(host.kernel.state).toEqual(states.targetDraining);
  });

  it("has removed refills the sets, and forwards unknown packets until the tracker has answered", async () => {
    const { host, agent } = await running(states.targetDraining);
    host.kernel.harm("lost");
    expect(agent.restore()).toBe(true);
    expect(host.steps).toEqual([
      "write rules",
      "keep own connections",
      "write bound ports",
      "refill followed flows",
      "list flows again",
      "report",
    ]);
    expect([host.kernel.fence?.generation, agent.rewritten, isSettled(host)]).toEqual([5n, 1, false]);
    host.loads = [{ id: follow.loadId, entries: 3 }];
    agent.loaded();
    expect(isSettled(host)).toBe(true);
  });

  it("has removed says why it can't restore them, and tries again in each tick", async () => {
    const { host, agent } = await running(states.steady);
    host.kernel.harm("lost");
    host.kernel.refusal = "no memory";
    agent.tick();
    expect(agent).toMatchObject({ unrestored: "no memory", hasRules: false, isBusy: true, needsChecks: true });
    host.kernel.refusal = undefined;
    agent.tick();
    expect(agent).toMatchObject({ unrestored: undefined, hasRules: true, isBusy: false });
    expect(host.kernel.state).toEqual(states.steady);
  });

  it("removes while a part reads them restores them, and throws only other errors of that part", async () => {
    const host = new FakeAgentHost();
    let isRemoving = true;
    const tick = (): boolean => {
      if (isRemoving) host.kernel.harm("lost");
      throw new Error("counters are missing");
    };
    const agent = host.start({ tickWithRules: [{ tick }] });
    await agent.take(desired(5n, states.steady));
    agent.tick();
    expect(host.kernel.state).toEqual(states.steady);
    isRemoving = false;
    expect(() => agent.tick()).toThrow("counters are missing");
  });
});

describe("a restarted agent", () => {
  it("applies its saved state without a coordinator, and still refuses older ones", async () => {
    const { host } = await running(states.targetDraining);
    host.table = { count: 999, max: 1_000 };
    const agent = host.start();
    expect(host.takeSteps()).toEqual(["write rules", "keep own connections", "sync parts", "report"]);
    expect(host.kernel.state).toEqual(states.targetDraining);
    await agent.take(desired(4n, state));
    expect(host.status).toMatchObject({ applied: { generation: 5n }, faults: [{ code: "INVALID_ARGUMENT" }] });
  });

  it("waits after a reboot until the host has an address, and then forwards unknown packets", async () => {
    const { host } = await running(states.targetDraining);
    const { deviceOf } = host;
    host.reboot();
    host.deviceOf = new Map();
    const agent = host.start();
    agent.tick(20);
    expect([host.kernel.state, agent.isBusy]).toEqual([undefined, true]);
    host.deviceOf = deviceOf;
    agent.tick(20);
    expect(host.kernel.state?.addresses[0]?.follows).toEqual([{ ...follow, settled: false }]);
    expect(host.status).toMatchObject({ applied: { generation: 5n }, faults: [] });
  });
});

describe("an agent's parts", () => {
  it("tick in their order, and those that need the rules only with a state and with one report", async () => {
    const host = new FakeAgentHost();
    const changing = (name: string) => ({ tick: () => host.steps.push(name) > 0 });
    const agent = host.start({ tick: ["a", "b"].map(changing), tickWithRules: ["c", "d"].map(changing) });
    agent.tick();
    expect(host.takeSteps()).toEqual(["a", "report", "b", "report"]);
    await agent.take(desired(5n, states.steady));
    host.takeSteps();
    agent.tick();
    expect(host.steps).toEqual(["a", "report", "b", "report", "c", "d", "report"]);
  });

  it("each add once to the status, also if they are in several lists", async () => {
    const host = new FakeAgentHost();
    const loading = (id: string) => ({
      sync: () => undefined,
      tick: () => false,
      report: () => ({ loads: [{ id, entries: 1 }] }),
    });
    const [first, second] = [loading("first"), loading("second")];
    const troubled = { tick: () => false, report: () => ({ troubles: ["the disk is full"] }), isBusy: () => true };
    const agent = host.start({ sync: [first, second], tick: [first, troubled] });
    await agent.take(desired(5n, states.steady));
    expect(host.status?.loads.map(({ id }) => id)).toEqual(["first", "second"]);
    expect(agent).toMatchObject({ troubles: ["the disk is full"], isBusy: true, needsChecks: false });
  });
});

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
