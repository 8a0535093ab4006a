/** A real coordinator in simulated time, and hosts that ask for the name of one of its nodes. */
import { describe, expect, it, onTestFinished } from "vitest";
import type { DetailedError } from "../../../src/core/api/error.ts";
import { defaultPolicy } from "../../../src/core/api/policy.ts";
import type { NodeHello } from "../../../src/core/node/status.ts";
import { ip, publicA, sourceLostMs } from "../../support/fake-cluster.ts";
import { FakeNode } from "../../support/fake-node.ts";
import { askForName, helloOfOtherHost, type OtherHostKind, otherHostKinds } from "../../support/other-host.ts";
import { SimulatedCluster } from "../../support/simulated-cluster.ts";

const original = ip("10.77.0.11");

/** vm-a has the address and five connections. */
async function serving(): Promise<SimulatedCluster> {
  const cluster = new SimulatedCluster({ coordinators: 1 });
  onTestFinished(() => cluster[Symbol.dispose]());
  await cluster.leader();
  await cluster.clock.advance(100);
  await cluster.ask((leader) => leader.addAddress({ address: publicA, instance: "vm-a" }, "test"));
  cluster.node("vm-a").open(publicA, 5);
  await cluster.clock.advance(100);
  return cluster;
}

async function drain(cluster: SimulatedCluster): Promise<() => Promise<string>> {
  const request = { address: publicA, target: "vm-b", policy: defaultPolicy, requestedBy: "test", idempotencyKey: "k" };
  const { id } = await cluster.ask((leader) => leader.createRemap(request));
  await cluster.clock.advance(2_000);
  return async () => (await cluster.ask((leader) => leader.getRemap(id))).phase;
}

/** Returns the refusal. */
async function ask(cluster: SimulatedCluster, hello: NodeHello): Promise<DetailedError | undefined> {
  const { coordinator } = await cluster.clock.until("a leader", () => cluster.leaders[0]);
  const answered = new Promise<DetailedError | undefined>((resolve) => askForName(coordinator, hello, resolve));
  return await cluster.clock.finish("the leader's answer", answered);
}

/** Asks once a second. Returns the seconds until the host has the name, or the last refusal. */
async function insist(cluster: SimulatedCluster, hello: NodeHello, secondsMax: number): Promise<number | string> {
  for (let seconds = 0; ; seconds++) {
    const refusal = await ask(cluster, hello);
    if (refusal === undefined) return seconds;
    if (seconds === secondsMax) return refusal.message;
    await cluster.clock.advance(1_000);
  }
}

async function stopAgent(cluster: SimulatedCluster, name = "vm-a"): Promise<void> {
  cluster.cutOff.add(name);
  await cluster.clock.advance(100);
}

async function switchOff(cluster: SimulatedCluster): Promise<void> {
  for (const node of cluster.nodes) node.silentHosts.add(original).add(ip("10.77.0.111"));
  await stopAgent(cluster);
}

function replaceLeader(cluster: SimulatedCluster): void {
  for (const coordinator of cluster.coordinators) coordinator.crash();
  cluster.start();
}

function other(cluster: SimulatedCluster, kind: OtherHostKind, name = "vm-a"): NodeHello {
  return helloOfOtherHost(cluster.node(name), kind);
}

function troublesOf({ leaders }: SimulatedCluster): readonly string[] | undefined {
  return leaders[0]?.coordinator.leader?.inventory.instance("vm-a")?.troubles;
}

describe("a clone (F6)", () => {
  it.each(otherHostKinds)(
    "does not get the name of a draining host whose agent restarts while the leader changes: %s",
    async (kind) => {
      const cluster = await serving();
      const phase = await drain(cluster);
      const clone = other(cluster, kind);
      expect(await ask(cluster, clone)).toMatchObject({
        cause: "name-in-use",
        message: expect.stringMatching(/^vm-a is connected from the host with 10.77.0.11, 10.77.0.111/),
      });
      await stopAgent(cluster);
      expect(await insist(cluster, clone, 5)).toMatch(/^vm-a is the name of the host with 10.77.0.11/);
      replaceLeader(cluster);
      expect(await insist(cluster, clone, 15)).toMatch(/^vm-a is the name of the host with 10.77.0.11/);
      cluster.node("vm-a").restart();
      cluster.cutOff.clear();
      expect(await phase()).toBe("draining");
    },
  );

  it("is refused for as long as the original's kernel answers, however long its agent has been away", async () => {
    const cluster = await serving();
    await stopAgent(cluster);
    await cluster.clock.advance(sourceLostMs);
    expect(await insist(cluster, other(cluster, "corrected"), 6)).toMatch(/which still answers/);
    await switchOff(cluster);
    expect(await insist(cluster, other(cluster, "corrected"), 70)).toBeCloseTo(sourceLostMs / 1_000, -1);
  });

  it("is among the instance's troubles until it is gone, and then nobody sends echo requests for it", async () => {
    const cluster = await serving();
    await insist(cluster, other(cluster, "unchanged"), 2);
    expect(troublesOf(cluster)).toEqual([
      "its name belongs to the host with 10.77.0.11, 10.77.0.111, and is refused to the host with 10.77.0.99, 10.77.0.199",
    ]);
    expect(cluster.node("vm-b").watched.hosts).toContain(original);
    await cluster.clock.advance(17_000);
    expect(troublesOf(cluster)).toEqual([]);
    expect(cluster.nodes.flatMap(({ watched }) => watched.hosts)).toEqual([]);
  });

  it("is named by its network card if it has the original's address", async () => {
    const cluster = await serving();
    await ask(cluster, other(cluster, "same-address"));
    expect(troublesOf(cluster)?.[0]).toMatch(/02:00:00:00:00:0b, and is refused to .*02:00:00:00:00:63$/);
  });

  it("of a gateway is refused and listed only while the original is connected", async () => {
    const cluster = await serving();
    const clone = Object.assign(new FakeNode("gw1", "gateway", 99), { boot: 7 }).hello();
    expect((await ask(cluster, clone))?.message).toMatch(/^gw1 is connected from the host with 10.77.0.1:/);
    expect(await cluster.ask((leader) => leader.listGateways())).toMatchObject([{ troubleCauses: ["name-in-use"] }]);
    await stopAgent(cluster, "gw1");
    expect(await ask(cluster, clone)).toBeUndefined();
  });
});

describe("a host that is no clone (F6)", () => {
  it("gets its name at once after a reboot with another address, even before its old stream has ended", async () => {
    const cluster = await serving();
    const before = cluster.node("vm-a").hello();
    const after = other(cluster, "corrected");
    const devices = after.devices.map((device) => ({ ...device, linkAddress: before.devices[0]?.linkAddress ?? "" }));
    expect(await ask(cluster, { ...after, devices })).toBeUndefined();
  });

  it("gets its name at once if its kernel has run the agent before, whatever its network card", async () => {
    const cluster = await serving();
    await drain(cluster);
    await stopAgent(cluster);
    const { kernel = "" } = cluster.node("vm-a").hello();
    expect(await ask(cluster, { ...other(cluster, "same-address"), kernel })).toBeUndefined();
  });

  it("replaces a dead holder at once if it has that host's address", async () => {
    const cluster = await serving();
    await switchOff(cluster);
    expect(await ask(cluster, other(cluster, "same-address"))).toBeUndefined();
  });

  it("replaces a dead holder with another address after some echo requests", async () => {
    const cluster = await serving();
    await switchOff(cluster);
    await cluster.clock.advance(sourceLostMs);
    expect(await insist(cluster, other(cluster, "corrected"), 10)).toBeLessThanOrEqual(4);
    expect(troublesOf(cluster)?.join()).not.toContain("refused");
  });

  it("replaces a host without addresses at once, if its configuration names an address that it has", async () => {
    const cluster = await serving();
    await stopAgent(cluster, "vm-b");
    expect(await ask(cluster, other(cluster, "corrected", "vm-b"))).toBeUndefined();
  });

  it("is told to correct a configuration that names only addresses which it does not have", async () => {
    const cluster = await serving();
    await switchOff(cluster);
    expect(await insist(cluster, other(cluster, "unchanged"), 3)).toMatch(/correct privateAddresses if it replaces/);
  });
});
