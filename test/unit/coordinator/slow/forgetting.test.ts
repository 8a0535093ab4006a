/** Real coordinators forget the hosts that have joined with a reusable token, in simulated time. */
import { describe, expect, it, onTestFinished } from "vitest";
import { removalsKept } from "../../../../src/coordinator/store/stored-removals.ts";
import { publicA } from "../../../support/fake-cluster.ts";
import { MemoryKv } from "../../../support/memory-kv.ts";
import { SimulatedAuthority } from "../../../support/simulated-authority.ts";
import { SimulatedCluster } from "../../../support/simulated-cluster.ts";
import { crashAfterRecords, remapRequest, storedAudits, storedKeys } from "../../../support/simulated-requests.ts";

const forgetAfterMs = 20_000;
const overdueMs = forgetAfterMs + 4_000;
const all = ["vm-a", "vm-b", "vm-c", "vm-d"];

/** vm-a has joined with an ordinary token, and the others with a reusable one. */
async function setUp() {
  const gossiping = new Set<string>();
  const settings = { ephemeralHosts: () => authority.hosts, gossiping: () => gossiping };
  const cluster = new SimulatedCluster({ instances: 4, coordinators: 2, settings });
  const { clock } = cluster;
  const authority: SimulatedAuthority = new SimulatedAuthority(new MemoryKv(clock), clock);
  onTestFinished(() => cluster[Symbol.dispose]());
  const token = await authority.createToken({ prefix: "vm-", limit: 3, forgetAfterMs });
  await clock.finish("a certificate", authority.certify("vm-a", "vm-a"));
  for (const name of all.slice(1)) await clock.finish("a join", authority.join(token, name));
  await cluster.leader();
  await clock.advance(10_000);
  const instances = (): readonly string[] | undefined =>
    cluster.leaders[0]?.coordinator.leader?.inventory.instances().items.map(({ name }) => name);
  return { cluster, clock, authority, token, gossiping, instances };
}

describe("a host that has joined with a reusable token", () => {
  it("is forgotten and revoked after its time away, and is no standby any more (A15, W14)", async () => {
    const { cluster, clock, authority, instances } = await setUp();
    await cluster.ask((leader) => leader.addAddress({ address: publicA, instance: "vm-c" }, "test"));
    await cluster.ask((leader) => leader.updateAddress(publicA, { standbys: ["vm-b", "vm-d"] }, "test"));
    cluster.cutOff.add("vm-a").add("vm-b");
    await clock.advance(forgetAfterMs - 1_000);
    expect([instances(), authority.revoked]).toEqual([all, []]);
    await clock.advance(5_000);
    expect([instances(), authority.revoked]).toEqual([["vm-a", "vm-c", "vm-d"], ["vm-b"]]);
    expect(cluster.leaders[0]?.coordinator.leader?.inventory.address(publicA)?.standbys).toEqual(["vm-d"]);
    expect(storedAudits(cluster, "inventory.")).toContain("instance-remove by absence");
    expect(authority.audits).toContainEqual({ action: "revoked", name: "vm-b", by: "absence" });
    expect(authority.hosts.list()?.map(({ name }) => name)).toEqual(["vm-c", "vm-d"]);
  });

  it("is kept while it holds an address, and forgotten when it no longer does", async () => {
    const { cluster, clock, authority, instances } = await setUp();
    await cluster.ask((leader) => leader.addAddress({ address: publicA, instance: "vm-b" }, "test"));
    cluster.cutOff.add("vm-b");
    await clock.advance(2 * overdueMs);
    expect([instances(), authority.revoked]).toEqual([all, []]);
    await cluster.ask((leader) => leader.removeAddress(publicA, "test"));
    await clock.until("the revocation", () => authority.revoked.includes("vm-b"), 12_000);
  });

  it("is kept while a remap drains its connections", async () => {
    const { cluster, clock, authority, instances } = await setUp();
    await cluster.ask((leader) => leader.addAddress({ address: publicA, instance: "vm-b" }, "test"));
    await clock.advance(100);
    cluster.node("vm-b").open(publicA, 5);
    const { id } = await cluster.ask((leader) => leader.createRemap(remapRequest(publicA, "vm-c")));
    const phase = () => cluster.leaders[0]?.coordinator.leader?.cluster.remaps.get(id)?.record.phase.kind;
    await clock.until("the drain", () => phase() === "draining");
    cluster.cutOff.add("vm-b");
    await clock.advance(overdueMs);
    expect([phase(), instances(), authority.revoked]).toEqual(["draining", all, []]);
  });

  it("is kept while the gossip hears it", async () => {
    const { cluster, clock, authority, gossiping } = await setUp();
    gossiping.add("vm-b");
    cluster.cutOff.add("vm-b");
    await clock.advance(overdueMs);
    expect(authority.revoked).toEqual([]);
  });

  it("is kept if an administrator has given its name to another host", async () => {
    const { cluster, clock, authority, instances } = await setUp();
    await clock.finish("a certificate", authority.certify("vm-b", "other keys"));
    cluster.cutOff.add("vm-b");
    await clock.advance(overdueMs);
    expect([instances(), authority.revoked, authority.hosts.list()?.length]).toEqual([all, [], 2]);
  });

  it("loses no time by a step of the clock, or while no leader runs (A15)", async () => {
    const { cluster, clock, authority } = await setUp();
    cluster.cutOff.add("vm-b");
    await clock.advance(2_000);
    for (const coordinator of cluster.coordinators) coordinator.clock.jump(3_600_000);
    await clock.advance(3_000);
    for (const coordinator of cluster.coordinators) coordinator.crash();
    await clock.advance(overdueMs);
    cluster.start();
    await cluster.leader();
    await clock.advance(forgetAfterMs);
    expect(authority.revoked).toEqual([]);
    await clock.until("the revocation", () => authority.revoked.includes("vm-b"), 15_000);
  });

  it("outlasts a partition that hides most hosts for twice its time", async () => {
    const { cluster, clock, authority, instances } = await setUp();
    for (const name of all.slice(1)) cluster.cutOff.add(name);
    await clock.advance(2 * forgetAfterMs);
    for (const name of all.slice(1)) {
      cluster.cutOff.delete(name);
      await clock.advance(2_000);
    }
    expect([instances(), authority.revoked]).toEqual([all, []]);
  });

  it("is revoked by the next leader if one crashes after the removal", async () => {
    const { cluster, clock, authority, instances } = await setUp();
    const leader = crashAfterRecords(cluster, 1);
    cluster.cutOff.add("vm-b");
    await clock.until("the crash", () => leader.hasCrashed);
    expect(authority.revoked).toEqual([]);
    await clock.until("the end of the admission", () => authority.hosts.list()?.length === 2, 330_000);
    expect([instances(), authority.revoked]).toEqual([["vm-a", "vm-c", "vm-d"], ["vm-b"]]);
  });
});

it("the store keeps a bounded number of entries about removed hosts, and none of them comes back", async () => {
  using cluster = new SimulatedCluster({ instances: 1, coordinators: 2 });
  const { clock } = cluster;
  const { coordinator } = await cluster.leader();
  // A new leader waits for its nodes before it removes one.
  await clock.advance(10_000);
  const churn = async (): Promise<void> => {
    for (let number = 0; number < removalsKept + 500; number++) {
      const name = `web-${number}`;
      const record = { name, kind: "agent", privateAddresses: [], version: "1", firstSeenMs: 0 } as const;
      await coordinator.leader?.reconciler.change({ kind: "node-set", record });
      expect(await coordinator.removeInstance(name, "test")).toMatchObject({ ok: true });
    }
  };
  await clock.finish("the removals", churn());
  await clock.advance(30_000);
  const stored = storedKeys(cluster, "inventory.").map((key) =>
    String(Buffer.from(cluster.store.entries.get(key)?.value ?? [])),
  );
  expect(stored.filter((text) => text.includes("node-removed"))).toHaveLength(removalsKept);
  const next = await cluster.cutPower(cluster.store.revision);
  await cluster.leader();
  expect([...(next.coordinator.storedNodes?.keys() ?? [])].sort()).toEqual(["gw1", "vm-a"]);
});
