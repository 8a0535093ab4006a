/** Instances that get another private address, under a real coordinator in simulated time. */
import { describe, expect, it, onTestFinished } from "vitest";
import { readEnvelope } from "../../../src/coordinator/store/stored.ts";
import { defaultPolicy } from "../../../src/core/api/policy.ts";
import { ip, publicA } from "../../support/fake-cluster.ts";
import { SimulatedCluster } from "../../support/simulated-cluster.ts";

/** vm-a has the address and five connections. */
async function serving(edge?: string): Promise<SimulatedCluster> {
  const cluster = new SimulatedCluster({ coordinators: 1, instances: 3 });
  onTestFinished(() => cluster[Symbol.dispose]());
  await cluster.leader();
  await cluster.clock.advance(100);
  await cluster.ask((leader) =>
    leader.addAddress({ address: publicA, instance: "vm-a", ...(edge && { edge }) }, "test"),
  );
  cluster.node("vm-a").open(publicA, 5);
  await cluster.clock.advance(100);
  return cluster;
}

async function renumber(cluster: SimulatedCluster, name: string, address: string): Promise<void> {
  Object.assign(cluster.node(name), { ownAddresses: [ip(address)], session: undefined }).restart();
  await cluster.clock.advance(500);
}

/** Returns when the remap drains, or has completed. */
async function move(cluster: SimulatedCluster, target: string): Promise<void> {
  const policy = { ...defaultPolicy, lingerMs: 100 };
  const request = { address: publicA, target, policy, requestedBy: "test", idempotencyKey: target };
  const { id } = await cluster.ask((leader) => leader.createRemap(request));
  await cluster.clock.advance(5_000);
  expect((await cluster.ask((leader) => leader.getRemap(id))).phase).toMatch(/draining|completed/);
}

/** Each channel of the agent, as its own end and that of its peer. */
function channelsOf(cluster: SimulatedCluster, name: string): readonly string[] | undefined {
  return cluster.node(name).agentState?.links.map(({ hostAddress, peerPrivate }) => `${hostAddress} ${peerPrivate}`);
}

describe("a host with another private address (X16)", () => {
  it("is drained with its connections, also by a later leader, and if another host has its old address", async () => {
    const cluster = await serving("routed");
    await renumber(cluster, "vm-a", "10.77.0.21");
    expect(cluster.node("vm-a").agentState?.addresses).toMatchObject([{ onHost: { hostAddress: "10.77.0.21" } }]);
    await renumber(cluster, "vm-b", "10.77.0.11");
    cluster.coordinators[0]?.crash();
    cluster.start();
    await move(cluster, "vm-b");
    expect(channelsOf(cluster, "vm-a")).toEqual(["10.77.0.21 10.77.0.11"]);
    expect(channelsOf(cluster, "vm-b")).toEqual(["10.77.0.11 10.77.0.21"]);
  });

  it("is drained with its connections if a remap has brought it the address", async () => {
    const cluster = await serving("routed");
    cluster.node("vm-a").close(publicA);
    await move(cluster, "vm-b");
    cluster.node("vm-b").open(publicA, 5);
    await renumber(cluster, "vm-b", "10.77.0.22");
    await move(cluster, "vm-c");
    expect(channelsOf(cluster, "vm-c")).toEqual(["10.77.0.13 10.77.0.22"]);
  });

  it("stays the end of the channels of an open drain, and of a remap that follows it", async () => {
    const cluster = await serving("routed");
    await move(cluster, "vm-b");
    cluster.node("vm-b").open(publicA, 5);
    await renumber(cluster, "vm-a", "10.77.0.21");
    await renumber(cluster, "vm-b", "10.77.0.22");
    expect(channelsOf(cluster, "vm-a")).toEqual(["10.77.0.21 10.77.0.22"]);
    await move(cluster, "vm-c");
    expect(channelsOf(cluster, "vm-c")?.toSorted()).toEqual(["10.77.0.13 10.77.0.21", "10.77.0.13 10.77.0.22"]);
  });

  it("is watched at that address by its standby, and gets that address as a standby", async () => {
    const cluster = await serving("routed");
    await cluster.ask((leader) => leader.updateAddress(publicA, { standbys: ["vm-b"], checks: ["tcp:443"] }, "test"));
    await renumber(cluster, "vm-a", "10.77.0.21");
    await renumber(cluster, "vm-b", "10.77.0.22");
    await cluster.clock.advance(1_500);
    expect(cluster.node("vm-b").watched).toMatchObject({ hosts: ["10.77.0.21"], checks: [{ private: "10.77.0.22" }] });
  });

  it("keeps the mapping at the gateways, and has a trouble that names it", async () => {
    const cluster = await serving();
    await renumber(cluster, "vm-a", "10.77.0.21");
    expect(cluster.node("gw1").gatewayState?.mappings).toMatchObject([{ private: "10.77.0.11" }]);
    const { items } = await cluster.ask((leader) => leader.listInstances({ pageSize: 0, pageToken: "" }));
    expect(items[0]?.troubles?.[0]).toMatch(/203.0.113.10 is mapped to 10.77.0.11, which its host no .* --no-follow$/);
  });

  it("is stored with only those fields in its record that version 0.6.0 accepts", async () => {
    const { store } = await serving();
    const stored = [...store.entries.values()].find(({ value }) =>
      /node-set.*vm-a/.test(String(value && Buffer.from(value))),
    );
    const bytes = Buffer.from(stored?.value ?? []);
    const released = ["firstSeenMs", "kind", "name", "privateAddresses", "version"];
    expect(Object.keys(JSON.parse(bytes.toString()).value.record).sort()).toEqual(released);
    expect(readEnvelope("key", bytes).value).toMatchObject({
      record: { host: { linkAddresses: ["02:00:00:00:00:0b"] } },
    });
  });
});
