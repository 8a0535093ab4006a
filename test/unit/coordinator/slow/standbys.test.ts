/** Standbys that come and go, at real coordinators in simulated time. */
import { describe, expect, it, onTestFinished } from "vitest";
import { readOwnEvacuation } from "../../../../src/cluster/rpc/codec/evacuation-codec.ts";
import { readUpdate, updateToProto } from "../../../../src/cluster/rpc/codec/inventory-codec.ts";
import type { AddressUpdate } from "../../../../src/core/api/requests.ts";
import { publicA } from "../../../support/fake-cluster.ts";
import { SimulatedCluster } from "../../../support/simulated-cluster.ts";
import { allRemaps, answerTo, evacuationOrder, holders, storedKeys } from "../../../support/simulated-requests.ts";

/** vm-a holds the address. The `later` instances have not joined yet. */
async function setUp(instances: number, update: AddressUpdate, later: readonly string[] = []) {
  const cluster = new SimulatedCluster({ instances, coordinators: 2 });
  onTestFinished(() => cluster[Symbol.dispose]());
  const { clock } = cluster;
  for (const name of later) cluster.cutOff.add(name);
  await cluster.leader();
  await clock.advance(10_000);
  await cluster.ask((leader) => leader.addAddress({ address: publicA, instance: "vm-a" }, "test"));
  const inventory = () => cluster.leaders[0]?.coordinator.leader?.inventory;
  const set = async (one: AddressUpdate): Promise<string> => {
    const read = readUpdate(updateToProto(one));
    const answer = await answerTo(cluster, (leader) => leader.updateAddress(publicA, read, "ops"));
    await clock.advance(2_000);
    return answer.ok ? "set" : answer.error.message;
  };
  expect(await set(update)).toBe("set");
  const kill = async (name: string): Promise<void> => {
    for (const own of cluster.node(name).hello().privateAddresses) cluster.node("gw1").silentHosts.add(own);
    cluster.cutOff.add(name);
    await clock.advance(3_000);
  };
  return {
    ...{ cluster, clock, set, kill },
    async join(name: string): Promise<void> {
      cluster.cutOff.delete(name);
      await clock.advance(6_000);
    },
    async remove(name: string): Promise<void> {
      await kill(name);
      await cluster.ask((leader) => leader.removeInstance(name, "ops"));
      await clock.advance(2_000);
    },
    async changeLeader(): Promise<void> {
      (await cluster.leader()).crash();
      await clock.advance(30_000);
    },
    view: () => inventory()?.address(publicA),
    hasLeft: (name: string): boolean => inventory()?.instance(name)?.leftInOrder === true,
    troubles: () => (inventory()?.instances().items ?? []).flatMap(({ troubles = [] }) => troubles).join("\n"),
  };
}

describe("a standby prefix (W18)", () => {
  it("keeps the failover while every instance is replaced, and the leader too", async () => {
    const site = await setUp(4, { standbyPrefix: "VM-*" }, ["vm-c", "vm-d"]);
    expect(site.view()).toMatchObject({ standbyPrefix: "vm-", standbys: ["vm-a", "vm-b"] });
    await site.remove("vm-a");
    expect(site.troubles()).toContain("no other instance has a name that begins with vm-");
    await site.changeLeader();
    await site.join("vm-c");
    expect(site.troubles()).toBe("");
    await site.remove("vm-b");
    await site.join("vm-d");
    expect(site.view()).toMatchObject({ instance: "vm-c", standbys: ["vm-c", "vm-d"] });
    await site.kill("vm-c");
    expect(await holders(site.cluster)).toEqual(["vm-d"]);
  });

  it("chooses eight of a larger group, replaces the dead and the cordoned, and otherwise writes nothing", async () => {
    const { cluster, clock, kill, join, changeLeader, view } = await setUp(11, { standbyPrefix: "vm-" });
    const letters = () => view()?.standbys?.join("").replaceAll("vm-", "");
    expect(letters()).toBe("abcdefgh");
    await kill("vm-b");
    await cluster.ask((leader) => leader.cordonInstance("vm-c", true, "ops"));
    await clock.advance(2_000);
    expect(letters()).toBe("adefghij");
    const before = storedKeys(cluster, "inventory.");
    await join("vm-b");
    await changeLeader();
    expect(before).toEqual(expect.arrayContaining([...storedKeys(cluster, "inventory.")]));
  });

  it("is stored where version 0.7.0 ignores it, beside names that this version uses", async () => {
    const { cluster } = await setUp(2, { standbyPrefix: "vm-", onFailover: "cut" });
    const stored = storedKeys(cluster, "inventory.")
      .map((key) => JSON.parse(String(Buffer.from(cluster.store.entries.get(key)?.value ?? []))))
      .find(({ value }) => value.kind === "address-settings");
    const standbys = ["vm-a", "vm-b"];
    expect([stored.value.settings, stored.later.settings, stored.standbyPrefix]).toEqual([
      { standbys },
      { standbys, onFailover: "cut" },
      "vm-",
    ]);
  });

  it("refuses a prefix of no instance or one beside names, stays at other changes, and ends with names", async () => {
    const { set, view } = await setUp(3, { standbyPrefix: "vm-" });
    expect(await set({ standbyPrefix: "gw" })).toContain("no instance has a name that begins with gw");
    expect(await set({ standbyPrefix: "vm-", standbys: ["vm-b"] })).toContain("give only one of them");
    await expect(set({ standbyPrefix: "*" })).rejects.toThrow("standby_prefix");
    await set({ checks: ["tcp:443"] });
    expect(view()?.standbyPrefix).toBe("vm-");
    await set({ standbys: ["vm-c"] });
    expect([view()?.standbyPrefix, view()?.standbys]).toEqual([undefined, ["vm-c"]]);
  });
});

describe("an address that has lost its last standby (W19)", () => {
  it.each<AddressUpdate>([{ standbys: [] }, { standbys: ["vm-c"] }, { standbyPrefix: "vm-" }])(
    "has a trouble, also under the next leader, until the operator sets %o",
    async (decision) => {
      const { set, remove, changeLeader, troubles } = await setUp(3, { standbys: ["vm-a", "vm-b"] });
      await remove("vm-b");
      await changeLeader();
      await set({ group: "web" });
      expect(troubles()).toMatch(
        /its last one was removed from the cluster.*baton addresses set 203.0.113.10.*--no-standby/,
      );
      await set(decision);
      await set({ group: "" });
      expect(troubles()).toBe("");
    },
  );

  it("gets it back when an instance of that name joins", async () => {
    const { remove, join, cluster, troubles } = await setUp(2, { standbys: ["vm-b"] });
    await remove("vm-b");
    cluster.node("gw1").silentHosts.clear();
    await join("vm-b");
    expect(troubles()).toBe("");
  });
});

describe("an instance that disconnects (W20)", () => {
  const shutdown = readOwnEvacuation({ source: "vm-a", withinMs: 30_000, idempotencyKey: "1", requestedBy: "vm-a" });
  const drain = evacuationOrder({ drain: { ignorePorts: [], isOwn: false } });

  it.each([
    ["a drain", drain, 600_000, true],
    ["its drain at shutdown", shutdown, 15_000, true],
    ["a drain at shutdown from which it has returned", shutdown, 600_000, false],
    ["an evacuation", evacuationOrder(), 15_000, false],
  ])("after %s", async (_, order, afterMs, isInOrder) => {
    const { cluster, clock, kill, changeLeader, hasLeft } = await setUp(3, {});
    await cluster.ask((leader) => leader.evacuations.start(order));
    await clock.advance(afterMs);
    expect(hasLeft("vm-a")).toBe(false);
    await kill("vm-a");
    await kill("vm-c");
    expect([hasLeft("vm-a"), hasLeft("vm-c")]).toEqual([isInOrder, false]);
    if (!isInOrder) return;
    await changeLeader();
    expect(hasLeft("vm-a")).toBe(true);
  });

  it("has not left in order if it dies with the connections of its drain", async () => {
    const { cluster, clock, kill, join, hasLeft } = await setUp(2, {});
    cluster.node("vm-a").open(publicA, 5);
    await cluster.ask((leader) => leader.evacuations.start(drain));
    await clock.advance(15_000);
    await kill("vm-a");
    expect(hasLeft("vm-a")).toBe(false);
    cluster.node("vm-a").reboot();
    await join("vm-a");
    await kill("vm-a");
    expect(await allRemaps(cluster)).toMatchObject([{ phase: "completed", outcome: "source-lost" }]);
    expect(hasLeft("vm-a")).toBe(false);
  });
});
