/** Relays and port mappings on simulated nodes without a kernel. */
import { describe, expect, it } from "vitest";
import { planFacts } from "../../../../src/coordinator/evacuations/facts.ts";
import { encodeEntry, inventoryKey, remapKey } from "../../../../src/coordinator/store/stored.ts";
import { StoredCluster } from "../../../../src/coordinator/store/stored-cluster.ts";
import { endedRemapsMax } from "../../../../src/coordinator/store/stored-steps.ts";
import type { RemapPolicy } from "../../../../src/core/api/policy.ts";
import { defaultPolicy } from "../../../../src/core/api/policy.ts";
import { planEvacuation } from "../../../../src/core/evacuation/plan.ts";
import { type Port, parsePort, portsPerAddressMax, sortedPorts } from "../../../../src/core/flow/port.ts";
import type { RemapRecord } from "../../../../src/core/remap/record.ts";
import { type FakeCluster, publicA, publicB } from "../../../support/fake-cluster.ts";
import { openWatched } from "../../../support/watched-cluster.ts";

type Policy = Partial<RemapPolicy>;
const steered: Policy = { steer: "source" };
const https: Policy = { ports: ["tcp/443"] };

/** vm-a holds the address, and has no connections. */
async function idle(): Promise<FakeCluster> {
  const cluster = await openWatched({ instances: 3 });
  cluster.node("vm-a").close(publicA);
  return cluster;
}

async function moved(cluster: FakeCluster, target: string, policy: Policy = {}): Promise<string> {
  const { id } = await cluster.created(publicA, target, policy);
  await cluster.until(() => cluster.remap(id).phase === "completed");
  await cluster.settle();
  return id;
}

async function expectSameAfterTakeover(cluster: FakeCluster): Promise<void> {
  const before = cluster.wanted();
  cluster.lead();
  cluster.connectAll();
  await cluster.settle();
  expect(cluster.wanted()).toEqual(before);
}

/** What a new leader reads from a store with these records. */
function recovered(cluster: FakeCluster, records: readonly RemapRecord[]) {
  const store = new StoredCluster();
  const put = (key: string, value: unknown) => store.apply({ key, value: encodeEntry(value, "test"), revision: 1 });
  put(inventoryKey(1), { kind: "address-set", record: cluster.cluster.inventory.addresses.get(publicA) });
  for (const record of records) put(remapKey(record.id, record.step), record);
  for (const steps = store.recover(); ;) {
    const step = steps.next();
    if (step.done) return step.value;
  }
}

const listed = (cluster: FakeCluster) => cluster.inventory.addresses().items[0];
const refusals = (cluster: FakeCluster, target: string, policy: Policy) =>
  cluster.remaps
    .plan(cluster.request(publicA, target, policy))
    .refusals.map(({ code, message }) => `${code} ${message}`);

describe.each([
  ["that is steered from the source", steered, "vm-a", "end the relay first"],
  [
    "of a relayed port",
    { ...steered, ...https },
    "vm-a",
    "end the relay first: baton remap 203.0.113.10 --port tcp/443 --to vm-b",
  ],
  ["of a port", https, "vm-b", "move the ports first"],
])("a remap %s", (_name, policy, needed, advice) => {
  it.each([false, true])(
    "restores every state if it is aborted while arming; after an earlier one: %s (R3)",
    async (again) => {
      const cluster = await idle();
      if (again) await moved(cluster, "vm-b", policy);
      const before = cluster.wanted();
      const target = cluster.node("vm-c");
      target.onApply = () => void (target.agentState?.addresses.length === 1 && cluster.disconnect(target));
      const { id } = await cluster.created(publicA, "vm-c", policy);
      await cluster.until(() => cluster.remap(id).phase === "aborted");
      expect(cluster.remap(id).phaseAtMs).toHaveProperty("arming");
      cluster.connectAll();
      await cluster.settle();
      expect(cluster.wanted()).toEqual(before);
    },
  );

  it("stays in force after a takeover, however many remaps have ended since (S3, R17)", async () => {
    const cluster = await idle();
    const id = await moved(cluster, "vm-b", policy);
    const record = cluster.stored().get(id) as RemapRecord;
    const { steer: _none, ...plain } = record.policy;
    for (let n = 0; n <= endedRemapsMax; n++)
      cluster.land({ ...record, id: `later${n}`, address: publicB, policy: plain });
    await expectSameAfterTakeover(cluster);
    const { inventory, remaps } = recovered(cluster, [...cluster.stored().values()]);
    expect(inventory.addresses).toEqual(cluster.cluster.inventory.addresses);
    expect(remaps.filter((each) => each.id === id)).toEqual(policy.steer ? [record] : []);
  });

  it("is refused if a node is too old, or if the source would be taken offline", async () => {
    const cluster = await idle();
    expect(refusals(cluster, "vm-b", { ...policy, offlineSource: true })[0]).toContain("vm-a still receives packets");
    cluster.node("vm-b").features = [];
    cluster.disconnect(cluster.node("vm-b"));
    cluster.connectAll();
    expect(refusals(cluster, "vm-b", policy).join("\n")).toMatch(/^(UNSUPPORTED .* at vm-b .*upgrade it\n?)+$/);
  });

  it("keeps the private addresses of both instances, and stops an evacuation that would overlook one", async () => {
    const cluster = await idle();
    await moved(cluster, "vm-b", policy);
    for (const name of ["vm-a", "vm-b"]) expect(cluster.cluster.reservedAt(name)).not.toEqual([]);
    const plan = planEvacuation({ source: needed, to: [], policy: defaultPolicy }, planFacts(cluster, needed, []));
    expect(plan).toMatchObject({ error: { details: { next: expect.stringContaining(advice) } } });
  });

  it.each(["vm-a", "vm-c"])("can move on to %s without a target that has failed (R15)", async (next) => {
    const cluster = await idle();
    await moved(cluster, "vm-b", policy);
    cluster.cutOff(cluster.node("vm-b"));
    const { id } = await cluster.created(publicA, next, { ...policy, follow: false });
    await cluster.until(() => cluster.remap(id).phase === "finalizing");
    void cluster.inventory.removeInstance("vm-b", "test");
    await cluster.until(() => cluster.remap(id).phase === "completed");
  });
});

describe("a relay", () => {
  it("is not needed to end it (S5)", async () => {
    const cluster = await idle();
    await moved(cluster, "vm-b", steered);
    cluster.cutOff(cluster.node("vm-a"));
    expect(refusals(cluster, "vm-c", steered)[0]).toMatch(/^INSTANCE_DOWN the agent of vm-a/);
    await moved(cluster, "vm-b");
    expect(listed(cluster)).not.toHaveProperty("relay");
    expect(cluster.node("gw1").gatewayState).toMatchObject({ mappings: [{ private: "10.77.0.12" }], accepts: [] });
    expect(cluster.node("vm-b").agentState).toMatchObject({ links: [], addresses: [{ egress: { kind: "normal" } }] });
  });

  it("resets its own connections with --no-follow", async () => {
    const cluster = await openWatched();
    const id = await moved(cluster, "vm-b", { ...steered, follow: false });
    expect(cluster.remap(id)).toMatchObject({ outcome: "cut", flows: { cut: 5 } });
    expect(listed(cluster)).toMatchObject({ instance: "vm-b", relay: "vm-a" });
  });

  it.each<[Policy, string]>([
    [{ returnPath: "direct" }, "policy.returnPath=direct"],
    [{ unknown: "drop" }, "policy.unknown"],
  ])("refuses %o", async (policy, option) => {
    expect(refusals(await idle(), "vm-b", { ...steered, ...policy })).toEqual([expect.stringContaining(option)]);
  });
});

describe("a relay and port mappings (N5)", () => {
  const gateway = (cluster: FakeCluster) => cluster.node("gw1").gatewayState;

  it("relay one port, which the gateways keep sending to the source", async () => {
    const cluster = await idle();
    await moved(cluster, "vm-b", { ...steered, ...https });
    expect(gateway(cluster)).toMatchObject({ mappings: [{ private: "10.77.0.11" }], accepts: [] });
    expect(listed(cluster)).toMatchObject({ instance: "vm-a", ports: [{ instance: "vm-b", relay: "vm-a" }] });
    expect(listed(cluster)).not.toHaveProperty("relay");
    await expectSameAfterTakeover(cluster);
    await moved(cluster, "vm-b", https);
    expect(gateway(cluster)?.accepts).toMatchObject([{ private: "10.77.0.12", ports: ["tcp/443"] }]);
  });

  it("relay the rest of an address whose port has a mapping", async () => {
    const cluster = await idle();
    await moved(cluster, "vm-c", https);
    const before = gateway(cluster)?.accepts;
    await moved(cluster, "vm-b", steered);
    expect(gateway(cluster)).toMatchObject({ mappings: [{ private: "10.77.0.11" }], accepts: before });
    expect(listed(cluster)).toMatchObject({ instance: "vm-b", relay: "vm-a", ports: [{ instance: "vm-c" }] });
    await expectSameAfterTakeover(cluster);
  });

  it.each<[Policy, Policy]>([
    [steered, https],
    [{ ...steered, ...https }, {}],
  ])("let no other part move while a relay of %o exists", async (first, second) => {
    const cluster = await idle();
    await moved(cluster, "vm-b", first);
    expect(refusals(cluster, "vm-c", second)[0]).toMatch(/^UNSUPPORTED vm-a relays .* end the relay first/);
  });

  it.each<Policy>([https, { clientAffinityMs: 1 }])("need agents that can combine a relay with %o", async (policy) => {
    const cluster = await idle();
    cluster.node("vm-a").features = ["relay", "ports"];
    cluster.disconnect(cluster.node("vm-a"));
    cluster.connectAll();
    expect(refusals(cluster, "vm-b", steered)).toEqual([]);
    expect(refusals(cluster, "vm-b", { ...steered, ...policy })).toEqual([expect.stringMatching(/vm-a .*upgrade/)]);
  });
});

describe("port mappings", () => {
  it("move one part of an address at a time, from one source (N3)", async () => {
    const cluster = await idle();
    const { id } = await cluster.created(publicA, "vm-b", https);
    await cluster.until(() => cluster.remap(id).phase === "draining");
    expect(await cluster.create(publicA, "vm-b")).toMatchObject({ error: { code: "REMAP_IN_PROGRESS" } });
    await cluster.until(() => cluster.remap(id).phase === "completed");
    expect(refusals(cluster, "vm-c", { ports: ["tcp/80", "tcp/443"] })[0]).toContain("tcp/80 at vm-a, tcp/443 at vm-b");
    await moved(cluster, "vm-c", { ports: ["udp/53"] });
    await moved(cluster, "vm-c", https);
    expect(cluster.node("gw1").gatewayState?.accepts).toMatchObject([
      { private: "10.77.0.13", ports: ["tcp/443", "udp/53"] },
    ]);
    expect(cluster.node("vm-b").agentState?.addresses).toEqual([]);
    expect(cluster.ownerships).toEqual([]);
    await expectSameAfterTakeover(cluster);
  });

  it("are limited for each address", async () => {
    const cluster = await idle();
    await moved(cluster, "vm-b", { ports: Array.from({ length: portsPerAddressMax }, (_, n): Port => `udp/${n + 1}`) });
    expect(refusals(cluster, "vm-b", https)[0]).toMatch(/^LIMIT_EXCEEDED .* 65 port mappings/);
  });

  it("are written with protocol and number, in either order and any letter case", () => {
    const ports = ["UDP/53", " 443/tcp", "tcp/080", "tcp/443"].flatMap((text) => parsePort(text) ?? []);
    expect(sortedPorts(ports)).toEqual(["tcp/80", "tcp/443", "udp/53"]);
    for (const text of ["", "443", "tcp/0", "tcp/65536", "sctp/9", "tcp/1-2"])
      expect(parsePort(text), text).toBeUndefined();
  });
});
