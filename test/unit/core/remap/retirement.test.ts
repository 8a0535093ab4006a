/** The gateways' second without packets passes during the drain. Simulated nodes without a kernel. */
import { describe, expect, it } from "vitest";
import {
  decodeAddressRecords,
  decodeRemap,
  encode,
  encodeRemap,
  readEnvelope,
} from "../../../../src/coordinator/store/stored.ts";
import type { RemapRecord } from "../../../../src/core/remap/record.ts";
import { withRetirementAsStage } from "../../../../src/core/remap/retirement.ts";
import { type FakeCluster, publicA, servingCluster, sourceLostMs } from "../../../support/fake-cluster.ts";
import { openWatched } from "../../../support/watched-cluster.ts";

const [ofA, ofB] = ["10.77.0.11", "10.77.0.12"];

/** A remap to vm-b that drains, while gw1 still sees packets of every source. */
async function drainingEarly(): Promise<{ cluster: FakeCluster; id: string }> {
  const cluster = await openWatched({ instances: 3, gateways: 2 });
  cluster.node("gw1").retires = false;
  return { cluster, id: await draining(cluster, "vm-b") };
}

async function draining(cluster: FakeCluster, target: string): Promise<string> {
  const { id } = await cluster.created(publicA, target);
  await cluster.until(() => cluster.remap(id).phase === "draining", 1);
  return id;
}

async function pass(cluster: FakeCluster, seconds: number): Promise<void> {
  for (let second = 0; second < seconds; second++) {
    await cluster.tick(1_000);
    await cluster.settle();
  }
}

async function retire(cluster: FakeCluster): Promise<void> {
  cluster.node("gw1").retires = true;
  cluster.node("gw1").report();
  await cluster.settle();
}

const retiring = (cluster: FakeCluster): string[] | undefined =>
  cluster.node("gw1").gatewayState?.accepts.map((accept) => (accept.retiring ? accept.private : "not retiring"));

const gatewayWait = { node: "gw1", what: `to stop translating ${ofA} to ${publicA}` };

function storedRecord(cluster: FakeCluster, id: string): RemapRecord {
  const record = cluster.stored().get(id);
  if (record === undefined) throw new Error(`${id} is not stored`);
  return record;
}

describe("a remap whose source the gateways still translate (O4)", () => {
  it("drains with its figures, and drops the translation as soon as the last gateway has retired it", async () => {
    const { cluster, id } = await drainingEarly();
    expect(cluster.published.find(({ phase }) => phase === "draining")?.flows).toMatchObject({ atSwitch: 5 });
    expect(cluster.remap(id).waitingFor).toMatchObject([{ node: "vm-a" }, gatewayWait]);
    expect(retiring(cluster)).toEqual([ofA]);
    await retire(cluster);
    expect(cluster.remap(id)).toMatchObject({ phase: "draining", waitingFor: [{ node: "vm-a" }] });
    expect(retiring(cluster)).toEqual([]);
  });

  it.each(["closes", "is cut"])(
    "keeps the source's part after its last connection %s, also under a new leader",
    async (end) => {
      const { cluster, id } = await drainingEarly();
      if (end === "closes") cluster.node("vm-a").close(publicA);
      else expect(await cluster.remaps.command(id, { kind: "cut", by: "test" }, "test")).toMatchObject({ ok: true });
      await pass(cluster, 5);
      cluster.lead();
      cluster.connectAll();
      await pass(cluster, 5);
      expect(cluster.remap(id)).toMatchObject({
        phase: "draining",
        flows: { remaining: 0 },
        waitingFor: [gatewayWait],
      });
      expect(cluster.node("vm-a").agentState?.addresses[0]?.egress.kind).toBe("channel");
      expect(retiring(cluster)).toEqual([ofA]);
      await retire(cluster);
      await cluster.until(() => cluster.remap(id).phase === "completed", 1);
    },
  );

  it("does not bring a retired translation back under a new leader", async () => {
    const { cluster } = await drainingEarly();
    await retire(cluster);
    cluster.node("gw1").retires = false;
    cluster.lead();
    cluster.connectAll();
    await pass(cluster, 2);
    expect(retiring(cluster)).toEqual([]);
  });

  it("keeps the translation when the address moves on", async () => {
    const { cluster, id } = await drainingEarly();
    const onward = await draining(cluster, "vm-c");
    expect(retiring(cluster)).toEqual([ofA, ofB]);
    cluster.node("vm-a").close(publicA);
    await pass(cluster, 5);
    expect([id, onward].map((each) => cluster.remap(each).phase)).toEqual(["draining", "draining"]);
    await retire(cluster);
    await cluster.until(() => [id, onward].every((each) => cluster.remap(each).phase === "completed"));
    expect(retiring(cluster)).toEqual([]);
  });

  it("ends when an abort moves the address back, and leaves only the target to retire", async () => {
    const { cluster, id } = await drainingEarly();
    const aborting = cluster.remaps.command(id, { kind: "abort", by: "test" }, "test");
    await cluster.until(() => cluster.remap(id).phase === "completed");
    expect(await aborting).toMatchObject({ ok: true });
    expect(cluster.node("gw1").gatewayState?.mappings).toMatchObject([{ private: ofA }]);
    expect(retiring(cluster)).toEqual([ofB]);
  });

  it("removes the translation of a lost source at once, and ends when every gateway has confirmed that", async () => {
    const { cluster, id } = await drainingEarly();
    // Only a kernel that has answered can count as lost.
    await pass(cluster, 2);
    cluster.disconnect(cluster.node("gw1"));
    cluster.cutOff(cluster.node("vm-a"));
    await cluster.until(() => cluster.remap(id).phase === "finalizing", (2 * sourceLostMs) / 1_000);
    await pass(cluster, 2);
    expect(cluster.node("gw2").gatewayState?.accepts).toEqual([]);
    expect(cluster.remap(id)).toMatchObject({ phase: "finalizing", waitingFor: [{ node: "gw1" }] });
    cluster.connect(cluster.node("gw1"));
    await cluster.until(() => cluster.remap(id).outcome === "source-lost" && cluster.remap(id).phase === "completed");
  });

  it("stays in the switch if it has no drain", async () => {
    const cluster = await servingCluster();
    cluster.node("gw1").retires = false;
    const { id } = await cluster.created(publicA, "vm-b", { follow: false });
    await pass(cluster, 3);
    expect(cluster.remap(id)).toMatchObject({ phase: "switching", waitingFor: [gatewayWait] });
  });
});

describe("the stored record of such a remap (O4)", () => {
  it("is in stage retire for earlier versions, and the same as before for this one", async () => {
    const { cluster, id } = await drainingEarly();
    const record = storedRecord(cluster, id);
    const data = encodeRemap(record, "writer");
    const { value } = readEnvelope("key", data);
    expect(value).toMatchObject({ phase: { kind: "switching", stage: "retire" } });
    expect(value).not.toHaveProperty("sourceRetiring");
    expect(decodeRemap("key", data)).toEqual(record);
    const entry = { kind: "address-removed", address: publicA, generation: 0n };
    const receipt = encode({ entry, remaps: [withRetirementAsStage(record)] });
    expect(decodeAddressRecords(publicA, receipt).remaps).toEqual([record]);
  });

  it("keeps a cut for earlier versions", async () => {
    const { cluster, id } = await drainingEarly();
    await cluster.remaps.command(id, { kind: "cut", by: "test" }, "test");
    const record = storedRecord(cluster, id);
    const data = encodeRemap(record, "writer");
    expect(readEnvelope("key", data).value).toMatchObject({ phase: { kind: "draining", cut: true } });
    expect(decodeRemap("key", data)).toEqual({ ...record, sourceRetiring: true });
  });
});
