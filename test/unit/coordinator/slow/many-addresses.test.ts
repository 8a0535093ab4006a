/** Drains of many addresses whose connections stay open, at a real coordinator in simulated time. */
import { expect, onTestFinished, test } from "vitest";
import { drainToProto, readDrainOrder } from "../../../../src/cluster/rpc/codec/evacuation-codec.ts";
import { movesIn } from "../../../../src/core/api/evacuation.ts";
import { ip } from "../../../support/fake-cluster.ts";
import { SimulatedCluster } from "../../../support/simulated-cluster.ts";

async function crowded(count: number, older?: string) {
  const cluster = new SimulatedCluster({ instances: 2, gateways: 0, coordinators: 1 });
  onTestFinished(() => cluster[Symbol.dispose]());
  for (const node of cluster.nodes)
    if (node.name === older) node.features = node.features.filter((feature) => feature !== "elements");
  await cluster.leader();
  await cluster.clock.advance(100);
  const addresses = Array.from({ length: count }, (_, at) => ip(`10.78.${Math.floor(at / 250)}.${1 + (at % 250)}`));
  for (const address of addresses) {
    await cluster.ask((leader) => leader.addAddress({ address, instance: "vm-a", edge: "lan" }, "test"));
    for (const node of cluster.agents) node.open(address, 1);
  }
  return cluster;
}

/** Returns the evacuation when all of its remaps have switched or failed. */
async function move(cluster: SimulatedCluster, resume: boolean) {
  const request = { ...drainToProto({ source: "vm-a", resume }), idempotencyKey: `${resume}`, requestedBy: "ops" };
  let evacuation = await cluster.ask((leader) => leader.evacuations.start(readDrainOrder(request, false)));
  for (const endMs = cluster.clock.monotonicMs() + 60_000; evacuation.phase === "moving";) {
    expect(cluster.clock.monotonicMs()).toBeLessThan(endMs);
    await cluster.clock.advance(200);
    const { id } = evacuation;
    evacuation = await cluster.ask((leader) => leader.evacuations.get(id));
  }
  return evacuation;
}

test("850 addresses drain, and resume although too few links are left for a batch (V11)", {
  timeout: 120_000,
}, async () => {
  const cluster = await crowded(850);
  for (const resume of [false, true]) expect(movesIn("draining", await move(cluster, resume))).toHaveLength(850);
});

test.each([
  [undefined, 200],
  ["vm-a", 50],
  ["vm-b", 50],
])("with an agent of version 0.7.0 at %s, a drain and a resume have batches of %d (V40)", async (older, parallel) => {
  const cluster = await crowded(2, older);
  for (const resume of [false, true])
    expect(await move(cluster, resume)).toMatchObject({ parallel, phase: "draining" });
});
