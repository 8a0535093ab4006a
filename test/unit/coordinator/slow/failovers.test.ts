/** Failovers at real coordinators in simulated time. */
import { describe, expect, it, onTestFinished } from "vitest";
import type { AddressUpdate } from "../../../../src/core/api/requests.ts";
import { ip, publicA } from "../../../support/fake-cluster.ts";
import { SimulatedCluster } from "../../../support/simulated-cluster.ts";
import { allRemaps, answerTo, holders, storedAudits } from "../../../support/simulated-requests.ts";

const names = ["vm-a", "vm-b", "vm-c", "vm-d", "vm-e", "vm-f"];

/** The first instances hold one address each. */
async function guarded(...updates: readonly AddressUpdate[]): Promise<SimulatedCluster> {
  const cluster = new SimulatedCluster({ instances: 2 * updates.length + (updates.length === 1 ? 1 : 0), gateways: 2 });
  onTestFinished(() => cluster[Symbol.dispose]());
  await cluster.leader();
  await cluster.clock.advance(100);
  for (const [index, update] of updates.entries()) {
    const address = ip(`203.0.113.${10 + index}`);
    await cluster.ask((leader) => leader.addAddress({ address, instance: names[index] as string }, "test"));
    await cluster.ask((leader) => leader.updateAddress(address, update, "ops"));
  }
  await cluster.clock.advance(2_000);
  return cluster;
}

function silence(cluster: SimulatedCluster, name: string, gateways = ["gw1", "gw2"]): void {
  for (const gateway of gateways)
    for (const own of cluster.node(name).hello().privateAddresses) cluster.node(gateway).silentHosts.add(own);
}

function kill(cluster: SimulatedCluster, name: string): void {
  silence(cluster, name);
  cluster.cutOff.add(name);
}

async function holdersAfter(cluster: SimulatedCluster, ms: number): Promise<readonly string[]> {
  await cluster.clock.advance(ms);
  return await holders(cluster);
}

async function troubles(cluster: SimulatedCluster): Promise<string> {
  const { items } = await cluster.ask((leader) => leader.listInstances({ pageSize: 0, pageToken: "" }));
  return items.flatMap((instance) => instance.troubles ?? []).join("\n");
}

const standbys = ["vm-b", "vm-c"];

describe("a guarded address", () => {
  it("moves to the first standby when its host is dead, and never back (W1, W2)", async () => {
    const cluster = await guarded({ standbys: ["vm-a", ...standbys] });
    expect(storedAudits(cluster, "")).toContain("address-update by ops");
    kill(cluster, "vm-a");
    expect(await holdersAfter(cluster, 1_000)).toEqual(["vm-b"]);
    cluster.cutOff.clear();
    for (const node of cluster.nodes) node.silentHosts.clear();
    expect(await holdersAfter(cluster, 30_000)).toEqual(["vm-b"]);
    expect(await allRemaps(cluster)).toMatchObject([{ requestedBy: "failover", phase: "completed" }]);
  });

  it.each<[string, (cluster: SimulatedCluster) => unknown]>([
    ["only the holder's agent is gone", (cluster) => cluster.cutOff.add("vm-a")],
    ["one of two gateways reaches the holder", (cluster) => silence(cluster, "vm-a", ["gw1"])],
    ["the leader hears no node", (cluster) => cluster.nodes.map(({ name }) => cluster.cutOff.add(name))],
    [
      "a gateway does not report",
      (cluster) => {
        cluster.cutOff.add("gw2");
        silence(cluster, "vm-a");
      },
    ],
  ])("stays if %s (W1)", async (_, fail) => {
    const cluster = await guarded({ standbys });
    fail(cluster);
    await cluster.clock.advance(10_000);
    expect(await allRemaps(cluster)).toEqual([]);
  });

  it.each<[string, (cluster: SimulatedCluster) => unknown]>([
    ["is cordoned", (cluster) => cluster.ask((leader) => leader.cordonInstance("vm-b", true, "ops"))],
    ["fails the check", (cluster) => Object.assign(cluster.node("vm-b"), { failsChecks: true })],
    ["does not answer a gateway", (cluster) => silence(cluster, "vm-b", ["gw2"])],
    ["has no agent", (cluster) => cluster.cutOff.add("vm-b")],
  ])("leaves a sick holder, and passes a standby that %s (W2)", async (_, spoil) => {
    const cluster = await guarded({ standbys, checks: ["tcp:443"] });
    await spoil(cluster);
    await cluster.clock.advance(2_000);
    cluster.node("vm-a").open(publicA, 3);
    cluster.node("vm-a").failsChecks = true;
    expect(await holdersAfter(cluster, 3_000)).toEqual(["vm-c"]);
    expect(await allRemaps(cluster)).toMatchObject([{ phase: "draining", flows: { atSwitch: 3 } }]);
  });

  it("stays without a healthy standby, and the holder's trouble says why", async () => {
    const cluster = await guarded({ standbys, checks: ["tcp:443"] });
    for (const node of cluster.nodes) node.failsChecks = true;
    expect(await holdersAfter(cluster, 10_000)).toEqual(["vm-a"]);
    expect(await troubles(cluster)).toContain("has no healthy standby: the check tcp:443 does not pass at vm-b");
  });

  it("is guarded by the next leader, also if the holder died before that one heard it", async () => {
    const cluster = await guarded({ standbys });
    (await cluster.leader()).crash();
    kill(cluster, "vm-a");
    expect(await holdersAfter(cluster, 20_000)).toEqual(["vm-b"]);
  });

  it("is no longer watched without standbys", async () => {
    const cluster = await guarded({ standbys });
    await cluster.ask((leader) => leader.updateAddress(publicA, { standbys: [] }, "ops"));
    await cluster.clock.advance(2_000);
    expect(cluster.nodes.flatMap(({ watched }) => watched.hosts)).toEqual([]);
    kill(cluster, "vm-a");
    expect(await holdersAfter(cluster, 5_000)).toEqual(["vm-a"]);
  });

  it.each([
    [{ standbys: ["gw1"] }, "unknown instance gw1"],
    [{ checks: ["mine"] }, "the agent of vm-a has no check mine"],
    [{ checks: ["8080"] }, "for a port, write tcp:8080"],
  ])("refuses the settings %j", async (update, cause) => {
    const cluster = await guarded({ standbys });
    const answer = await answerTo(cluster, (leader) => leader.updateAddress(publicA, update, "ops"));
    expect(answer).toMatchObject({ error: { message: expect.stringContaining(cause) } });
  });
});

describe("the brake (W5)", () => {
  const three = () => guarded({ standbys: ["vm-d"] }, { standbys: ["vm-e"] }, { standbys: ["vm-f"] });

  it("stops three failovers at once, and lets two happen", async () => {
    const cluster = await three();
    for (const name of ["vm-a", "vm-b", "vm-c"]) silence(cluster, name);
    expect(await holdersAfter(cluster, 10_000)).toEqual(["vm-a", "vm-b", "vm-c"]);
    expect(await troubles(cluster)).toContain("3 holders (vm-a, vm-b, vm-c) have failed within a short time");
    const { audits } = await cluster.leader();
    expect(audits.filter(({ action }) => action === "failover-braked")).toMatchObject([{ entry: { hosts: 3 } }]);
    for (const node of cluster.nodes) node.silentHosts.delete(ip("10.77.0.13"));
    expect(await holdersAfter(cluster, 5_000)).toEqual(["vm-d", "vm-e", "vm-c"]);
  });

  it("delays a third failover until a minute has passed", async () => {
    const cluster = await three();
    for (const name of ["vm-a", "vm-b", "vm-c"]) {
      kill(cluster, name);
      await cluster.clock.advance(5_000);
    }
    expect(await holdersAfter(cluster, 30_000)).toEqual(["vm-d", "vm-e", "vm-c"]);
    expect(await holdersAfter(cluster, 20_000)).toEqual(["vm-d", "vm-e", "vm-f"]);
  });
});
