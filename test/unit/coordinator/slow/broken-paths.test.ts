/** What real coordinators in simulated time do with the agents' reports of services that they can't reach. */

import { expect, onTestFinished, test } from "vitest";
import { drainToProto, readDrainOrder } from "../../../../src/cluster/rpc/codec/evacuation-codec.ts";
import { assignShards } from "../../../../src/core/placement/next-assignment.ts";
import type { ReachMember } from "../../../../src/core/reach/table.ts";
import { publicA } from "../../../support/fake-cluster.ts";
import { SimulatedCluster } from "../../../support/simulated-cluster.ts";
import { answerTo, evacuationOrder, holders, remapRequest } from "../../../support/simulated-requests.ts";

const { signal } = new AbortController();

/** vm-a has one address. */
async function withTrackers(count: number) {
  const trackers = Array.from({ length: count }, (_, index) => ({
    name: `t${index}`,
    endpoint: `10.0.0.${index}:7410`,
  }));
  const members = trackers.map(({ name, endpoint }): ReachMember => {
    return { name, roles: ["tracker"], state: "alive", services: { grpc: endpoint }, gossip: endpoint };
  });
  const assignment = assignShards(1n, 8, trackers);
  const services = { members: () => members, assignment: () => assignment };
  const cluster = new SimulatedCluster({ instances: 3, coordinators: 1, settings: { services } });
  onTestFinished(() => cluster[Symbol.dispose]());
  await cluster.leader();
  await cluster.clock.advance(100);
  await cluster.ask((leader) => leader.addAddress({ address: publicA, instance: "vm-a" }, "test"));
  const cutOff = async (name: string, from = count): Promise<void> => {
    const missed = trackers.slice(0, from);
    cluster.node(name).unreached = missed.map(({ endpoint }) => ({ service: "tracker", endpoint, fault: "refused" }));
    cluster.node(name).report();
    await cluster.clock.advance(2_000);
  };
  return { cluster, cutOff };
}

const named = /while vm-b can't reach the tracker on t\d \(10\.0\.0\.\d, TCP port 7410\)/;

test.each([
  [1, "vm-b"],
  [2, "vm-c"],
])("if vm-b misses %i of two copies, an evacuation chooses %s", async (missed, target) => {
  const { cluster, cutOff } = await withTrackers(2);
  await cutOff("vm-b", missed);
  await cluster.ask((leader) => leader.evacuations.start(evacuationOrder()));
  await cluster.clock.advance(5_000);
  expect(await holders(cluster)).toEqual([target]);
});

test("a failover prefers the standby that reaches a tracker (R33)", async () => {
  const { cluster, cutOff } = await withTrackers(2);
  await cluster.ask((leader) =>
    leader.updateAddress(publicA, { standbys: ["vm-b", "vm-c"], checks: ["tcp:443"] }, "ops"),
  );
  await cutOff("vm-b");
  Object.assign(cluster.node("vm-a"), { failsChecks: true }).report();
  await cluster.clock.advance(10_000);
  expect(await holders(cluster)).toEqual(["vm-c"]);
});

test("a drain refuses a target that reaches no tracker, and a remap and its dry run warn (R33)", async () => {
  const { cluster, cutOff } = await withTrackers(2);
  await cutOff("vm-b");
  const drain = { ...drainToProto({ source: "vm-a", to: ["vm-b"] }), idempotencyKey: "key", requestedBy: "ops" };
  const drained = await answerTo(cluster, (leader) => leader.evacuations.start(readDrainOrder(drain, false)));
  expect(drained).toMatchObject({ ok: false, error: { message: expect.stringMatching(named) } });
  const [request, warnings] = [remapRequest(publicA, "vm-b"), [expect.stringMatching(named)]];
  expect(await cluster.ask((leader) => leader.previewRemap(request, signal))).toMatchObject({ refusals: [], warnings });
  expect(await cluster.ask((leader) => leader.createRemap(request))).toMatchObject({ warnings });
});

test("a standby calls the two trackers of its address in every round, and gets that order only once", async () => {
  const { cluster } = await withTrackers(8);
  await cluster.ask((leader) => leader.updateAddress(publicA, { standbys: ["vm-b"] }, "ops"));
  await cluster.clock.advance(3_000);
  const { watched } = cluster.node("vm-b");
  expect(watched.needs?.map(({ rounds }) => rounds).sort()).toEqual([1, 1, 2, 2, 2, 2, 2, 2]);
  await cluster.clock.advance(10_000);
  expect(cluster.node("vm-b").watched).toBe(watched);
});
