/** What a leader answers while it hands over, and while nodes are connecting. */

import { beforeEach, describe, expect, it, vi } from "vitest";
import { Coordinator, type CoordinatorOptions } from "../../../src/coordinator/coordinator.ts";
import type { Leader } from "../../../src/coordinator/leader.ts";
import { accept } from "../../../src/core/api/result.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { type FakeCluster, publicA, servingCluster } from "../../support/fake-cluster.ts";

const signal = new AbortController().signal;
const all = { pageSize: 0, pageToken: "" };
let cluster: FakeCluster;
let coordinator: Coordinator;

beforeEach(async () => {
  cluster = await servingCluster();
  const options = { flowAges: async () => ({ flows: 5 }), clock: systemClock };
  coordinator = new Coordinator(options as unknown as CoordinatorOptions);
  const snapshots = { take: async () => accept(undefined) };
  const leader = () => Object.assign(cluster, { snapshots }) as unknown as Leader;
  vi.spyOn(coordinator, "leader", "get").mockImplementation(leader);
});

/** Starts a new leader, to which all nodes but this one connect. */
async function leadWithout(name: string): Promise<void> {
  cluster.lead();
  for (const node of cluster.nodes) if (node.name !== name) cluster.connect(node);
  await cluster.settle();
}

describe("a new leader (R18)", () => {
  describe.each([
    ["gw2", () => coordinator.removeGateway("gw2", "test"), async () => await coordinator.listGateways()],
    ["vm-c", () => coordinator.removeInstance("vm-c", "test"), async () => await coordinator.listInstances(all)],
  ])("to which %s has not connected yet", (name, remove, list) => {
    beforeEach(() => leadWithout(name));

    it("does not remove it if it then connects", async () => {
      const answer = remove();
      await cluster.flush();
      cluster.connectAll();
      expect(await answer).toMatchObject({ error: { code: "WRONG_PHASE" } });
    });

    it("does not list it as disconnected if it then connects", async () => {
      const answer = list();
      await cluster.flush();
      cluster.connectAll();
      expect(JSON.stringify(await answer)).not.toContain('"connected":false');
    });

    it("lists it as disconnected and removes it once it has had its time", async () => {
      await cluster.tick(9_000);
      expect(JSON.stringify(await list())).toContain('"connected":false');
      expect(await remove()).toMatchObject({ ok: true });
    });

    it("sends a waiting caller to the next leader if its term ends", async () => {
      const answer = remove();
      cluster.reconciler.stop();
      expect(await answer).toMatchObject({ error: { code: "NOT_LEADER" } });
    });
  });

  it("moves an address back after an abort if its source connects only then", async () => {
    const { id } = await cluster.created(publicA, "vm-b");
    await cluster.until(() => cluster.remap(id).phase === "draining");
    await leadWithout("vm-a");
    const answer = coordinator.orderRemap(id, { kind: "abort" }, "test");
    await cluster.flush();
    cluster.connectAll();
    expect(await answer).toMatchObject({ value: { target: "vm-a" } });
  });

  describe.each(["preparing", "arming"])("of 10,000 nodes, with an inherited remap that is %s", (phase) => {
    let id: string;
    beforeEach(async () => {
      ({ id } = await cluster.created(publicA, "vm-b"));
      while (cluster.remap(id).phase !== phase) {
        cluster.prove();
        for (const node of cluster.nodes) cluster.order(node) || cluster.hear(node);
        await cluster.flush();
      }
      cluster.lead();
      for (let n = 0; n < 10_000; n++) cluster.cluster.node(`other-${n}`, "agent");
      await cluster.tick(0);
    });

    it("continues it when its nodes connect after 20 s", async () => {
      for (let second = 0; second < 20; second++) await cluster.tick(1_000);
      expect(cluster.remap(id).phase).toBe(phase);
      cluster.connectAll();
      await cluster.until(() => cluster.remap(id).phase === "draining");
    });

    it("aborts it if they never connect", async () => {
      await cluster.until(() => cluster.remap(id).phase === "aborted", 120);
      expect(cluster.remap(id).error?.code).toBe("NODE_TIMEOUT");
    });
  });
});

describe.each(["gw2", "vm-a", "vm-b"])("a remap whose node %s has just disconnected (R18)", (name) => {
  const create = () => coordinator.createRemap(cluster.request(publicA, "vm-b"));
  beforeEach(async () => {
    await cluster.tick(60_000);
    cluster.disconnect(cluster.node(name));
  });

  it.each([
    ["alone", create],
    ["in a group", () => coordinator.createRemaps([cluster.request(publicA, "vm-b")])],
  ])("starts %s when the node is back", async (_how, request) => {
    const answer = request();
    await cluster.tick(1_900);
    cluster.connectAll();
    expect(await answer).toMatchObject({ ok: true });
  });

  it("is refused if the node stays away", async () => {
    const answer = create();
    await cluster.tick(2_100);
    expect(await answer).toMatchObject({ error: { code: name === "gw2" ? "GATEWAY_DOWN" : "INSTANCE_DOWN" } });
  });
});

it("a remap without the connections does not wait for a source that has just disconnected", async () => {
  cluster.disconnect(cluster.node("vm-a"));
  expect(await coordinator.createRemap(cluster.request(publicA, "vm-b", { follow: false }))).toMatchObject({
    ok: true,
  });
});

it("a leader whose lease expires while it stores a new remap answers with that remap", async () => {
  cluster.slowStore = true;
  const answer = cluster.create(publicA, "vm-b");
  await cluster.flush();
  cluster.lost = "the lease has expired";
  cluster.finishWrite();
  expect(await answer).toMatchObject({ value: { id: [...cluster.stored().keys()][0], phase: "preparing" } });
});

describe("the preview of a repeated remap", () => {
  const preview = (policy = {}) => coordinator.previewRemap(cluster.request(publicA, "vm-b", policy), signal);

  it("is refused with the first one's id before the flip, like the request", async () => {
    const { id } = await cluster.created(publicA, "vm-b");
    const refusal = { code: "REMAP_IN_PROGRESS", message: expect.stringContaining(id) };
    expect(await preview()).toMatchObject({ value: { refusals: [refusal] } });
    expect(await cluster.create(publicA, "vm-b")).toMatchObject({ error: refusal });
  });

  it("describes the first one after the flip, which the request returns", async () => {
    const { id, policy } = await cluster.created(publicA, "vm-b");
    await cluster.until(() => cluster.remap(id).phase === "draining");
    const remarks = [expect.stringContaining(id)];
    expect(await preview()).toMatchObject({ value: { source: "vm-a", policy, refusals: [], remarks } });
    expect(await cluster.create(publicA, "vm-b")).toMatchObject({ value: { id } });
    for (const other of [{ steer: "source" }, { follow: false }, { deadlineMs: 1_000 }] as const)
      expect(await cluster.create(publicA, "vm-b", other)).toMatchObject({ error: { code: "SOURCE_IS_TARGET" } });
  });
});
