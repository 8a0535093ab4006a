/** What a leader makes of the floating addresses that agents report. */
import { beforeEach, describe, expect, it } from "vitest";
import { statusFromProto, statusToProto } from "../../../src/cluster/rpc/codec/report-codec.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { FloatingReport } from "../../../src/core/node/status.ts";
import { type FakeCluster, ip, publicA, servingCluster } from "../../support/fake-cluster.ts";
import type { FakeNode } from "../../support/fake-node.ts";

const floating = ip("203.0.113.100");
let cluster: FakeCluster;

const nodeOf = (name: string): FakeNode => cluster.nodes.find((node) => node.name === name) as FakeNode;
const ownOf = (name: string): IpAddress => nodeOf(name).hello().privateAddresses[0] as IpAddress;

/** The report takes the way through protobuf. */
async function report(name: string, fields: Partial<FloatingReport>): Promise<void> {
  const floatingReport = { address: floating, holds: false, connectionsLeft: 0, peers: [], ...fields };
  const status = statusFromProto(statusToProto({ ...nodeOf(name).status(), floating: [floatingReport] }));
  if (!status.ok) throw new Error(status.error);
  nodeOf(name).outbox.push(status.value);
  await cluster.settle();
}

beforeEach(async () => {
  cluster = await servingCluster();
  await report("vm-b", { holds: true, peers: [ownOf("vm-a")] });
  await report("vm-a", { connectionsLeft: 7, peers: [ownOf("vm-b")] });
});

describe("floating addresses at the leader", () => {
  it("are listed with each host, and with the address by which its peers know it", () => {
    const hosts = [
      { instance: "vm-a", connected: true, holds: false, connectionsLeft: 7, ownAddresses: [ownOf("vm-a")] },
      { instance: "vm-b", connected: true, holds: true, connectionsLeft: 0, ownAddresses: [ownOf("vm-b")] },
    ];
    expect(cluster.cluster.floating.views("")).toEqual([{ address: floating, hosts }]);
    expect(cluster.cluster.floating.views("vm-a")).toEqual([{ address: floating, hosts }]);
    expect(cluster.cluster.floating.views("vm-c")).toEqual([]);
    expect(cluster.inventory.address(floating)).toBeUndefined();
  });

  it("keep an offline host until it is removed, and lose one that no longer reports them", async () => {
    await report("vm-c", {});
    cluster.disconnect(nodeOf("vm-c"));
    expect(cluster.cluster.floating.views("vm-c")[0]?.hosts[2]).toMatchObject({ instance: "vm-c", connected: false });
    const removal = cluster.inventory.removeInstance("vm-c", "test");
    nodeOf("vm-a").report();
    await cluster.settle();
    expect(await removal).toMatchObject({ ok: true });
    expect(cluster.cluster.floating.views("")[0]?.hosts).toMatchObject([{ instance: "vm-b" }]);
  });

  it("are neither mapped, moved nor removed", async () => {
    const error = { message: expect.stringContaining("is a floating address of vm-a, vm-b") };
    expect(await cluster.create(floating, "vm-c")).toMatchObject({ error });
    expect(await cluster.inventory.addAddress({ address: floating, instance: "vm-c" }, "test")).toMatchObject({
      error,
    });
    expect(await cluster.inventory.removeAddress(floating, "test")).toMatchObject({ error });
  });

  it("are a trouble of their host if they are mapped, too", async () => {
    await report("vm-c", { address: publicA });
    expect(cluster.inventory.instances().items[2]?.troubles).toEqual([expect.stringContaining("is also mapped")]);
  });
});
