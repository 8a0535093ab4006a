/** Several real coordinators in simulated time: election, lease, store and takeover together. */
import { describe, expect, it, onTestFinished } from "vitest";
import { stopShare } from "../../../src/coordinator/election/election.ts";
import { decodeRemap } from "../../../src/coordinator/store/stored.ts";
import { defaultPolicy } from "../../../src/core/api/policy.ts";
import type { Remap, RemapPhase } from "../../../src/core/api/remap.ts";
import { ip, publicA } from "../../support/fake-cluster.ts";
import { SimulatedCluster } from "../../support/simulated-cluster.ts";
import { leaseMs } from "../../support/simulated-coordinator.ts";

const [atSource, atTarget] = [ip("10.77.0.11"), ip("10.77.0.12")];
const policy = { ...defaultPolicy, lingerMs: 2_000 };
const request = { address: publicA, target: "vm-b", policy, requestedBy: "test", idempotencyKey: "key" };

/** vm-a has the address and five connections. */
async function serving(seed = 1): Promise<SimulatedCluster> {
  const cluster = new SimulatedCluster({ gateways: 2, seed });
  onTestFinished(() => cluster[Symbol.dispose]());
  await cluster.leader();
  await cluster.clock.advance(100);
  await cluster.ask((leader) => leader.addAddress({ address: publicA, instance: "vm-a" }, "test"));
  cluster.node("vm-a").open(publicA, 5);
  await cluster.clock.advance(100);
  return cluster;
}

/** The phase of the newest record of a remap in the store. */
function storedPhase({ store }: SimulatedCluster): RemapPhase | undefined {
  const newest = [...store.entries.values()].findLast(({ key, value }) => key.startsWith("remap.") && value);
  return newest?.value && decodeRemap(newest.key, newest.value).phase.kind;
}

/** Returns as soon as the record is stored, before its writer knows that. The connections end when the drain begins. */
async function reach(cluster: SimulatedCluster, phase: RemapPhase): Promise<void> {
  await cluster.clock.until(`the phase ${phase}`, () => {
    const [stored, source] = [storedPhase(cluster), cluster.node("vm-a")];
    if (stored === "draining" && phase !== "draining" && source.flowsOf(publicA) > 0) source.close(publicA);
    return stored === phase;
  });
}

/** Checks that the gateways send the address to this private address, and that nothing else of the remap is left. */
async function expectEnd(cluster: SimulatedCluster, phase: RemapPhase, at: string): Promise<Remap> {
  await reach(cluster, phase);
  await cluster.leader();
  await cluster.clock.advance(100);
  for (const { gatewayState } of cluster.gateways)
    expect(gatewayState).toMatchObject({ mappings: [{ address: publicA, private: at }], proofs: [] });
  expect(cluster.agents.flatMap(({ agentState }) => agentState?.links)).toEqual([]);
  expect(cluster.nodes.flatMap(({ refused }) => refused)).toEqual([]);
  expect(cluster.coordinators.flatMap(({ errors }) => errors)).toEqual([]);
  return await cluster.ask((leader) => leader.createRemap(request));
}

describe("a deadline (R26)", () => {
  const yearMs = 365 * 86_400_000;
  const timed = { ...request, policy: { ...policy, deadlineMs: 60_000, onDeadline: "cut" as const } };

  it.each([
    { stepMs: yearMs, crashes: false, lateMs: 1_000 },
    { stepMs: -yearMs, crashes: false, lateMs: 1_000 },
    { stepMs: yearMs, crashes: true, lateMs: 10_000 + 2 * leaseMs },
    { stepMs: -yearMs, crashes: true, lateMs: 10_000 + 2 * leaseMs },
  ])(
    "counts elapsed time if the clocks step by $stepMs ms (new leader: $crashes)",
    async ({ stepMs, crashes, lateMs }) => {
      const cluster = await serving();
      const first = await cluster.leader();
      await cluster.ask((leader) => leader.createRemap(timed));
      await reach(cluster, "draining");
      await cluster.clock.advance(45_000);
      for (const { clock } of cluster.coordinators) clock.jump(stepMs);
      if (crashes) first.crash();
      await cluster.clock.advance(14_000);
      expect(cluster.node("vm-a").flowsOf(publicA)).toBe(5);
      await cluster.clock.advance(1_000 + lateMs);
      expect(cluster.node("vm-a").flowsOf(publicA)).toBe(0);
    },
  );
});

describe("a leader that crashes", () => {
  it.each(["preparing", "arming", "switching", "draining", "finalizing"] as const)(
    "while a remap is %s is replaced by one that completes it (R2, R7, R18)",
    async (phase) => {
      // At once, and after the nodes have got the first orders of the phase.
      for (const afterMs of [0, 10]) {
        const cluster = await serving(afterMs);
        const first = await cluster.leader();
        void first.coordinator.createRemap(request);
        await reach(cluster, phase);
        if (afterMs > 0) await cluster.clock.advance(afterMs);
        first.crash();
        await cluster.clock.advance(leaseMs * stopShare);
        expect([storedPhase(cluster), cluster.leaders]).toEqual([phase, []]);
        expect(await expectEnd(cluster, "completed", atTarget)).toMatchObject({ phase: "completed", source: "vm-a" });
        expect(cluster.nodes.map(({ held }) => held?.term)).toEqual([2n, 2n, 2n, 2n]);
      }
    },
  );

  it("while a remap is aborting is replaced by one that undoes it (R3)", async () => {
    const cluster = await serving();
    const first = await cluster.leader();
    const { id } = await cluster.ask((leader) => leader.createRemap(request));
    await reach(cluster, "arming");
    void first.coordinator.orderRemap(id, { kind: "abort" }, "test");
    await reach(cluster, "aborting");
    first.crash();
    expect(await expectEnd(cluster, "aborted", atSource)).toMatchObject({ id, phase: "aborted" });
    expect(cluster.node("vm-a").flowsOf(publicA)).toBe(5);
  });

  it("during a switch without following is replaced by one that waits for the source to connect (R18)", async () => {
    const cluster = await serving();
    const first = await cluster.leader();
    void first.coordinator.createRemap({ ...request, policy: { ...policy, follow: false } });
    await reach(cluster, "switching");
    first.crash();
    cluster.cutOff.add("vm-a");
    await cluster.clock.until("the next leader", () => cluster.leaders[0]);
    await cluster.clock.advance(500);
    expect(storedPhase(cluster)).toBe("switching");
    cluster.cutOff.clear();
    expect(await expectEnd(cluster, "completed", atTarget)).toMatchObject({ flows: { cut: 5 } });
  });

  it("causes the same orders at the same times with the same seed", async () => {
    const run = async (seed: number): Promise<unknown> => {
      const cluster = await serving(seed);
      await cluster.ask((leader) => leader.createRemap(request));
      await reach(cluster, "switching");
      cluster.leaders[0]?.crash();
      await reach(cluster, "completed");
      return [cluster.orders, cluster.store.entries];
    };
    const first = await run(7);
    expect(await run(7)).toEqual(first);
    expect(await run(8)).not.toEqual(first);
  });
});

describe("a leader", () => {
  it("that is cut off from the store stops before another one leads, and follows it later (F3)", async () => {
    const cluster = await serving();
    const { clock } = cluster;
    const first = await cluster.leader();
    await cluster.ask((leader) => leader.createRemap(request));
    await reach(cluster, "draining");
    await clock.advance(1_000);
    first.bucket.cutOff();
    await clock.until("the leader to stop", () => !first.leads, leaseMs * stopShare + 50);
    expect(cluster.leaders).toEqual([]);
    const ordersBefore = cluster.orders.length;
    await expectEnd(cluster, "completed", atTarget);
    const second = await cluster.leader();
    expect(new Set(cluster.orders.slice(ordersBefore).map(({ from }) => from))).toEqual(new Set([second.name]));
    first.bucket.restore();
    await clock.advance(2 * leaseMs);
    expect(first.coordinator.otherLeader()).toBe(`${second.name}:1`);
    expect(cluster.leaders).toEqual([second]);
  });

  it("that reaches the store keeps its term", async () => {
    const cluster = await serving();
    await cluster.clock.advance(5 * leaseMs);
    expect(cluster.leaders.map(({ coordinator }) => coordinator.leader?.term)).toEqual([1n]);
  });

  it("keeps its term when the watch of a follower stalls (F11)", async () => {
    const cluster = await serving();
    const first = await cluster.leader();
    const followers = cluster.coordinators.filter((each) => each !== first);
    for (const { bucket } of followers) bucket.stallWatches();
    await cluster.clock.advance(5 * leaseMs);
    expect(cluster.leaders.map(({ coordinator }) => coordinator.leader?.term)).toEqual([1n]);
    expect(followers.map(({ coordinator }) => coordinator.otherLeader())).toEqual(
      followers.map(() => `${first.name}:1`),
    );
  });

  it("whose watch stalls gives up its term, and reads the store again (F11)", async () => {
    const cluster = await serving();
    const first = await cluster.leader();
    first.bucket.stallWatches();
    await cluster.clock.until("the leader to stop", () => !first.leads, 7_600);
    expect((await cluster.leader()).coordinator.leader?.term).toBe(2n);
    expect(first.errors).toEqual([expect.stringContaining("no change of the store")]);
  });

  it("whose clock is behind the start of a drain stores a deadline that the next one can read", async () => {
    const cluster = await serving();
    const first = await cluster.leader();
    const { id } = await cluster.ask((leader) => leader.createRemap(request));
    await reach(cluster, "draining");
    await cluster.clock.advance(100);
    first.clock.jump(-60_000);
    await cluster.ask((leader) => leader.orderRemap(id, { kind: "deadline", deadlineMs: 200 }, "test"));
    first.crash();
    await expectEnd(cluster, "completed", atTarget);
  });

  it("that is stopped releases its lease, so that the next one need not wait for its end", async () => {
    const cluster = await serving();
    const first = await cluster.leader();
    first.stop();
    await cluster.clock.until("another leader", () => cluster.leaders.some((leader) => leader !== first), 300);
  });
});

describe("a coordinator whose disk has a trouble (F16)", () => {
  it.each([1, 2, 3])("gives the lead away sooner than a lease expires, and leaves it there, seed %i", async (seed) => {
    const cluster = await serving(seed);
    const first = await cluster.leader();
    first.shouldYield = true;
    await cluster.clock.advance(leaseMs / 2);
    expect(cluster.leaders).toHaveLength(1);
    const second = await cluster.leader();
    expect(second).not.toBe(first);
    second.crash();
    const third = await cluster.leader();
    expect(third).not.toBe(first);
    const term = third.coordinator.leader?.term;
    first.shouldYield = false;
    await cluster.clock.advance(3 * leaseMs);
    expect(third.coordinator.leader?.term).toBe(term);
  });

  it("leads if no other one does, and lets the others try again after a minute", async () => {
    const cluster = await serving();
    const first = await cluster.leader();
    for (const other of cluster.coordinators) if (other !== first) other.crash();
    first.shouldYield = true;
    await cluster.clock.advance(2 * leaseMs);
    const term = first.coordinator.leader?.term;
    expect(term).toBeDefined();
    const other = cluster.start();
    await cluster.clock.advance(50_000);
    expect(first.coordinator.leader?.term).toBe(term);
    await cluster.clock.advance(10_000);
    expect(cluster.leaders).toEqual([other]);
  });
});
