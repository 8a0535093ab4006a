/** What the coordinator does when the devices of a host change while its agent is connected. */
import { describe, expect, it } from "vitest";
import type { Device } from "../../../../src/core/node/status.ts";
import { type FakeCluster, ip, publicA, servingCluster } from "../../../support/fake-cluster.ts";
import { openWatched } from "../../../support/watched-cluster.ts";

async function change(
  cluster: FakeCluster,
  name: string,
  changed?: (device: Device) => Partial<Device>,
): Promise<void> {
  const node = cluster.node(name);
  node.devices = changed && node.hello().devices.map((device) => ({ ...device, ...changed(device) }));
  node.report();
  await cluster.settle();
}

async function draining(cluster: FakeCluster, policy = {}): Promise<string> {
  const { id } = await cluster.created(publicA, "vm-b", policy);
  await cluster.until(() => cluster.remap(id).phase === "draining");
  return id;
}

const withoutAddresses = () => ({ addresses: [{ address: ip("127.0.0.1"), prefixLength: 8 }] });

describe("a channel", () => {
  it("gets the new link-layer address and MTU of an end, and the old ones when they are back (D38)", async () => {
    const cluster = await openWatched();
    await draining(cluster);
    const links = () => ["vm-a", "vm-b"].map((name) => cluster.node(name).agentState?.links[0]);
    const before = links();
    await change(cluster, "vm-a", () => ({ linkAddress: "02:00:00:00:99:01", mtu: 1400 }));
    expect(links()).toEqual([
      { ...before[0], pathMtu: 1400 },
      { ...before[1], pathMtu: 1400, peerLinkAddress: "02:00:00:00:99:01" },
    ]);
    await change(cluster, "vm-a");
    expect(links()).toEqual(before);
  });
});

describe("when a host loses a private address (D39)", () => {
  it("a remap takes another one of the target, or is refused until one is back", async () => {
    const cluster = await openWatched();
    await change(cluster, "vm-b", withoutAddresses);
    expect(await cluster.create(publicA, "vm-b")).toMatchObject({ error: { code: "UNKNOWN_PRIVATE" } });
    await change(cluster, "vm-b", ({ addresses }) => ({ addresses: addresses.slice(1) }));
    expect(cluster.remap(await draining(cluster)).targetPrivate).toBe("10.77.0.112");
  });

  it("its public address can leave the source without its connections", async () => {
    const cluster = await servingCluster();
    cluster.node("vm-a").faults = [{ code: "UNKNOWN_PRIVATE", message: "lost", address: publicA }];
    await change(cluster, "vm-a", withoutAddresses);
    const advice = expect.stringContaining("policy.follow=false");
    expect(await cluster.create(publicA, "vm-b")).toMatchObject({ error: { message: advice } });
    const { id } = await cluster.created(publicA, "vm-b", { follow: false });
    await cluster.until(() => cluster.remap(id).phase === "completed");
  });

  it.each([
    { link: 1, phase: "aborted" },
    { link: 99, phase: "draining" },
  ])("a remap with link 1 is $phase after a gateway's fault of link $link", async ({ link, phase }) => {
    const cluster = await openWatched();
    cluster.node("gw1").faults = [{ code: "CHANNEL_UNPROVEN", message: "no route", link }];
    cluster.node("gw1").report();
    const { id } = await cluster.created(publicA, "vm-b");
    await cluster.until(() => ["aborted", "draining"].includes(cluster.remap(id).phase));
    expect(cluster.remap(id).phase).toBe(phase);
  });
});
