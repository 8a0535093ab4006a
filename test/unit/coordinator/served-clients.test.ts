/** What the leader makes of the target's reports about its clients. */

import { describe, expect, it } from "vitest";
import { baselineToProto, readBaseline } from "../../../src/cluster/rpc/codec/attempt-codec.ts";
import { WatchedNodes } from "../../../src/coordinator/failovers/watched-nodes.ts";
import { previewRemap } from "../../../src/coordinator/requests/preview.ts";
import type { Snapshots } from "../../../src/coordinator/requests/snapshots.ts";
import { firstClientText } from "../../../src/core/api/report.ts";
import { accept } from "../../../src/core/api/result.ts";
import type { ClientReport, ClientWatch } from "../../../src/core/node/clients.ts";
import type { Listener } from "../../../src/core/node/status.ts";
import { clientEvidenceOf } from "../../../src/core/remap/client-evidence.ts";
import { clientsReached } from "../../../src/core/remap/clients.ts";
import type { RemapState } from "../../../src/core/remap/record.ts";
import { failureBehind, reasonToReturn } from "../../../src/core/remap/returns.ts";
import { baseline, countsOf } from "../../support/client-reports.ts";
import { FakeCluster, ip, publicA, servingCluster } from "../../support/fake-cluster.ts";
import { flowPort } from "../../support/fake-node.ts";

const web: readonly Listener[] = [{ port: "tcp/443", address: ip("0.0.0.0") }];

/** vm-a serves the address. Each agent reports `seen` for each of its watches. */
async function watchedCluster() {
  const cluster = new FakeCluster({ instances: 3 });
  const seen: { now: Partial<ClientReport> } = { now: {} };
  for (const node of cluster.agents) {
    const plain = node.status.bind(node);
    const reportOf = ({ address, generation }: ClientWatch): ClientReport => ({
      ...{ address, generation, reached: false, counts: countsOf("absent") },
      ...seen.now,
    });
    node.listeners = web;
    node.status = () => ({
      ...plain(),
      clients: (node.agentState?.clientWatches ?? node.watched.clientWatches ?? []).map(reportOf),
    });
  }
  await servingCluster(cluster);
  const orders = new WatchedNodes(cluster.cluster);
  const see = async (report: Partial<ClientReport>): Promise<void> => {
    seen.now = report;
    for (const node of cluster.agents) {
      if (node.session !== undefined) node.session.watch = (order) => void Object.assign(node, { watched: order });
      node.report();
    }
    await cluster.settle();
    orders.order([]);
    for (const node of cluster.agents) node.report();
    await cluster.settle();
  };
  const stateOf = (id: string): RemapState => cluster.cluster.remaps.get(id) as RemapState;
  const troubles = (name: string) => cluster.inventory.instance(name)?.troubles;
  return { cluster, see, stateOf, troubles };
}

async function complete(cluster: FakeCluster, target: string): Promise<string> {
  const { id, source } = await cluster.created(publicA, target);
  cluster.node(source).close(publicA);
  await cluster.until(() => cluster.remap(id).phase === "completed");
  return id;
}

describe("the report of a remap (R30)", () => {
  it("says that no client has come, then that none is served, and then when the first one was", async () => {
    const { cluster, see } = await watchedCluster();
    const { id } = await cluster.created(publicA, "vm-b");
    await cluster.until(() => cluster.remap(id).phase === "draining");
    expect(firstClientText(cluster.remap(id))).toBe("none has come to vm-b yet");
    await see({ reached: true });
    expect(firstClientText(cluster.remap(id))).toMatch(/^none served by vm-b yet, although/);
    await cluster.tick(2_000);
    await see({ reached: true, servedAgoMs: 500 });
    cluster.node("vm-a").close(publicA);
    await cluster.until(() => cluster.remap(id).phase === "completed");
    cluster.lead();
    expect(firstClientText(cluster.remap(id))).toMatch(/^served by vm-b 1\.50? s after the switch, at /);
  });

  it("says unknown about a target of version 0.5.0, until it forwards an old connection", async () => {
    const cluster = await servingCluster();
    const { id } = await cluster.created(publicA, "vm-b");
    await cluster.until(() => cluster.remap(id).phase === "draining");
    const reached = () => {
      const state = cluster.cluster.remaps.get(id) as RemapState;
      return clientsReached(state, cluster.cluster.view(state));
    };
    expect([firstClientText(cluster.remap(id)), reached()]).toEqual([expect.stringMatching(/^unknown/), undefined]);
    cluster.node("vm-b").packets = 1n;
    cluster.node("vm-b").report();
    await cluster.settle();
    expect(reached()).toBe(true);
  });

  it("has a preview that says unknown if the trackers' count is not complete, or the source is gone", async () => {
    const cluster = await servingCluster();
    const snapshots = { take: async () => accept(undefined) } as unknown as Snapshots;
    const parts = { remaps: cluster.remaps, cluster: cluster.cluster, snapshots };
    const preview = (count: { flows: number; flowsUnknown?: true }) =>
      previewRemap(cluster.request(publicA, "vm-b"), parts, async () => count, new AbortController().signal);
    expect(await preview({ flows: 0 })).not.toHaveProperty("value.flowsUnknown");
    expect(await preview({ flows: 0, flowsUnknown: true })).toHaveProperty("value.flowsUnknown", true);
    const unanswered = () => Promise.reject(new Error("connect ECONNREFUSED 10.0.1.12:7411"));
    expect(
      await previewRemap(cluster.request(publicA, "vm-b"), parts, unanswered, new AbortController().signal),
    ).toHaveProperty("value.flowsUnknown", true);
    cluster.cutOff(cluster.node("vm-a"));
    expect(await preview({ flows: 0 })).toHaveProperty("value.flowsUnknown", true);
  });
});

describe("after a remap (R31)", () => {
  it("a failure that the comparison has found stays a trouble until the target answers, also for a new leader (V30)", async () => {
    const { cluster, see, stateOf, troubles } = await watchedCluster();
    const { id, generation } = await cluster.created(publicA, "vm-b");
    await cluster.until(() => cluster.remap(id).phase === "draining");
    const evidence = (state = stateOf(id)) => clientEvidenceOf(state, cluster.cluster.world);
    expect(evidence().outcome).toBe("unknown");
    const arrivals = [{ port: flowPort, state: "lasting" }] as const;
    const baselines = [
      readBaseline(baselineToProto({ address: publicA, generation, ...baseline, arrivals }), "baseline"),
    ];
    for (const node of cluster.agents) {
      const plain = node.status.bind(node);
      node.status = () => ({ ...plain(), baselines });
    }
    // The host answers at another port, so only the baseline shows that these senders are clients.
    const counts = { ...countsOf("unanswered"), answered: 1 };
    await see({ counts });
    const failures = [{ port: flowPort, answered: 0, failed: 20, senders: ["198.51.100.7"] }];
    const outcome = { outcome: "unanswered", ports: [flowPort], counts: { answered: 1, failed: 20 }, failures };
    const failure = { address: publicA, target: "vm-b", ...outcome };
    expect(evidence()).toEqual(failure);
    // Arrivals at the source count only on a LAN (V31).
    const { record, live } = stateOf(id);
    expect(evidence({ live, record: { ...record, edge: { name: "lan", onHost: true } } }).outcome).toBe("at-source");
    cluster.node("vm-a").close(publicA);
    await cluster.until(() => cluster.remap(id).phase === "completed");
    await see({ counts });
    expect([evidence(), troubles("vm-b")]).toEqual([failure, [expect.stringContaining("get no answer")]]);
    await see({ reached: true, servedAgoMs: 0, counts: countsOf("served") });
    expect(troubles("vm-b")).toEqual([]);
    cluster.lead();
    expect(stateOf(id).record.clientOutcome).toEqual(outcome);
  });

  it("a holder with all listeners watches nothing, and one that loses its server is watched until it is back", async () => {
    const { cluster, see, troubles } = await watchedCluster();
    const target = cluster.node("vm-b");
    await complete(cluster, "vm-b");
    await see({});
    expect([target.agentState?.clientWatches, target.watched.clientWatches]).toEqual([undefined, undefined]);
    target.listeners = [];
    await see({});
    expect(target.watched.clientWatches).toMatchObject([{ address: publicA, ports: ["tcp/443"] }]);
    expect(troubles("vm-b")).toEqual([]);
    await see({ counts: countsOf("refused", "tcp/443") });
    expect(troubles("vm-b")).toEqual([expect.stringContaining(`clients of ${publicA} are refused at tcp/443`)]);
    target.listeners = web;
    await see({});
    expect([troubles("vm-b"), target.watched.clientWatches]).toEqual([[], undefined]);
  });

  it("a port stays watched when the address moves on from a host that has served nobody", async () => {
    const { cluster, see } = await watchedCluster();
    for (const name of ["vm-b", "vm-c"]) cluster.node(name).listeners = [];
    await see({});
    await complete(cluster, "vm-b");
    await complete(cluster, "vm-c");
    await see({});
    expect(cluster.node("vm-c").watched.clientWatches).toMatchObject([{ ports: ["tcp/443"] }]);
  });

  it("strangers that a firewall drops are no trouble at a holder that serves clients", async () => {
    const { cluster, see, troubles } = await watchedCluster();
    await cluster.created(publicA, "vm-b");
    await see({ reached: true, counts: countsOf("unanswered", "tcp/443") });
    expect(troubles("vm-b")).toEqual([expect.stringContaining("get no answer at tcp/443")]);
    await see({ reached: true, counts: { ...countsOf("unanswered", "tcp/443"), answered: 1 }, servedAgoMs: 0 });
    expect(troubles("vm-b")).toEqual([]);
  });
});

it.each([
  ["return", "in-target", true, true],
  ["return", "in-target", false, false],
  ["return", "behind-source", true, false],
  [undefined, "in-target", true, false],
] as const)(
  "with onFailure %s, a stall %s (at the flip: %s) returns the address: %s (R32)",
  async (onFailure, place, stallsSinceFlip, returns) => {
    const { cluster, stateOf } = await watchedCluster();
    const { id } = await cluster.created(publicA, "vm-b", { ...(onFailure && { onFailure }) });
    await cluster.until(() => cluster.remap(id).phase === "draining");
    const { record, live } = stateOf(id);
    const stallWatch = {
      link: 1,
      sequences: [],
      judged: { readings: [], leaks: {} },
      verdict: { place, node: "", message: "" },
    };
    const reason = reasonToReturn({ record, live: { ...live, stallWatch, stallsSinceFlip } });
    const behind = reason && failureBehind({ ...record, source: "vm-b", requestedBy: reason.by });
    expect(behind).toBe(returns ? "the old connections stalled at the switch to vm-b" : undefined);
  },
);
