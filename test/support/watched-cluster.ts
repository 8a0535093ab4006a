/** A cluster of nodes without kernels. Each time a node applies a state, the packet invariants are checked. */
import { expect } from "vitest";
import { FakeCluster, type FakeClusterOptions, servingCluster } from "./fake-cluster.ts";
import { brokenInvariants } from "./packet-invariants.ts";

/** All nodes are connected. vm-a holds the address and has five connections. */
export async function openWatched(options: FakeClusterOptions = {}): Promise<FakeCluster> {
  const cluster = new FakeCluster(options);
  for (const node of cluster.nodes)
    node.onApply = () => expect(brokenInvariants(cluster.agents, cluster.gateways)).toEqual([]);
  return await servingCluster(cluster);
}
