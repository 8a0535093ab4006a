/** How the agent for floating addresses writes, restores and resumes its rules, on a kernel in memory. */
import { describe, expect, it } from "vitest";
import type { FloatingAgent } from "../../../src/floating/floating-agent.ts";
import { DrainRequestFile } from "../../../src/floating/planned/drain-request.ts";
import type { FloatingAddress } from "../../../src/host/dataplane/floating/layout.ts";
import { ip } from "../host/dataplane/agent-states.ts";
import { FakeFloatingHost } from "./fake-floating-host.ts";

const web: FloatingAddress = { address: ip("192.0.2.10"), peers: [ip("192.0.2.2")] };
const mail: FloatingAddress = { ...web, address: ip("192.0.2.11") };
const ticksPerReport = 10;
const ticksPerCheck = 40;

async function tick(agent: FloatingAgent, times = 1): Promise<void> {
  for (let done = 0; done < times; done++) await agent.tick(new AbortController().signal);
}

describe("a floating agent", () => {
  it("tells its peers in the next tick that the address has left, and later that it has drained", async () => {
    using host = new FakeFloatingHost();
    host.hold([web.address]);
    host.connections.set(web.address, 2);
    const agent = host.start([web]);
    expect(host.told.get(web.address)).toBe("holder");
    host.hold([]);
    await tick(agent);
    expect([host.told.get(web.address), host.rules?.served]).toEqual(["draining", [web.address]]);
    host.connections.clear();
    await tick(agent, 2 * ticksPerReport);
    expect([host.told.get(web.address), host.rules?.served]).toEqual(["idle", []]);
  });

  it("does not start if the kernel refuses its first rules", () => {
    using host = new FakeFloatingHost();
    host.refusal = "no memory";
    expect(() => host.start([web])).toThrow("no memory");
  });

  it("keeps its rules if the kernel refuses a new list, says why, and tries again in the next check", async () => {
    using host = new FakeFloatingHost();
    const agent = host.start([web]);
    host.refusal = "no memory";
    agent.set([web, mail]);
    const fault = "the kernel lacks what baton needs: no memory";
    expect([host.rules?.addresses, agent.troubles()]).toEqual([[web], [fault]]);
    expect(host.saved).toMatchObject({ wanted: [web, mail], isApplied: false, fault });
    host.refusal = undefined;
    await tick(agent, ticksPerCheck);
    expect([host.rules?.addresses, agent.troubles(), host.saved?.isApplied]).toEqual([[web, mail], [], true]);
  });

  it("restores lost rules and those of a handover in the next tick, and says that the sets are new", async () => {
    using host = new FakeFloatingHost();
    const agent = host.start([web]);
    const { rules, handoverChecks } = host;
    const { writes } = agent;
    host.rules = undefined;
    await tick(agent);
    expect([host.rules, host.handoverChecks, agent.writes]).toEqual([rules, handoverChecks + 1, writes + 1]);
  });

  it("reports and repeats a restore of a handover's rules that fails after its tick", async () => {
    using host = new FakeFloatingHost();
    const agent = host.start([web]);
    host.rules = undefined;
    await tick(agent);
    const { handoverChecks } = host;
    host.failHandoverCheck(new Error("no memory"));
    expect(agent.troubles()).toEqual(["the kernel lacks what baton needs: no memory"]);
    await tick(agent, ticksPerCheck);
    expect([host.handoverChecks, agent.troubles()]).toEqual([handoverChecks + 1, []]);
  });

  it("repeats a refused restore only with each report", async () => {
    using host = new FakeFloatingHost();
    const agent = host.start([web]);
    Object.assign(host, { rules: undefined, refusal: "no memory", attempts: 0 });
    await tick(agent, 2 * ticksPerReport);
    expect([host.attempts, agent.troubles().length]).toEqual([3, 1]);
    host.refusal = undefined;
    await tick(agent, ticksPerReport);
    expect([host.rules?.addresses, agent.troubles()]).toEqual([[web], []]);
  });

  it("keeps a removed address through a restart until its connections have ended", async () => {
    using host = new FakeFloatingHost();
    host.connections.set(mail.address, 1);
    host.start([web, mail]).set([web]);
    const restarted = host.start([web]);
    await tick(restarted, ticksPerCheck);
    expect([host.rules?.addresses, host.told.get(mail.address)]).toEqual([[web, mail], "draining"]);
    host.connections.clear();
    await tick(restarted, ticksPerCheck);
    expect(host.rules?.addresses).toEqual([web]);
  });

  it("prepares for a planned drain within a report, and stays prepared through a restart", async () => {
    using host = new FakeFloatingHost();
    const planned: FloatingAddress = { ...web, keep: "planned" };
    host.hold([web.address]);
    const agent = host.start([planned]);
    await tick(agent, ticksPerReport);
    expect(host.rules?.resting).toEqual([web.address]);
    new DrainRequestFile(host).announce({ held: [web.address], services: [] });
    await tick(agent, ticksPerReport);
    expect(host.rules?.resting).toEqual([]);
    host.rules = undefined;
    expect(host.start([planned]).isResting).toBe(false);
    expect(host.rules).toMatchObject({ resting: [], isFollowing: true });
  });
});
