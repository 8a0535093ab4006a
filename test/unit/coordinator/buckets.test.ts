/** Bucket changes at a coordinator: operators' requests, the agents' new states, and the end of a change. */

import { beforeEach, describe, expect, test } from "vitest";
import { BucketChanges } from "../../../src/coordinator/shards/bucket-changes.ts";
import { republishedPositions } from "../../../src/coordinator/shards/moved-flows.ts";
import { haveApplied, settleLayouts } from "../../../src/coordinator/shards/settling.ts";
import type { Layout } from "../../../src/core/flow/layout.ts";
import type { Assignment } from "../../../src/core/placement/assignment.ts";
import { setBuckets } from "../../../src/core/placement/operator-buckets.ts";
import type { PeerReplica, PeerReport } from "../../../src/core/placement/peers.ts";
import { instancesOf } from "../../../src/core/remap/address-remaps.ts";
import { hasPart } from "../../../src/core/remap/projection.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { waitFor } from "../../../src/runtime/retry.ts";
import { SharedEpochs } from "../../support/epochs.ts";
import { FakeCluster, ip } from "../../support/fake-cluster.ts";
import { MemoryBus } from "../../support/memory-bus.ts";
import { quietLog } from "../../support/tracker.ts";

const signal = AbortSignal.timeout(30_000);
const shards = 8;
/** Positions reported by an agent that supports buckets: it has published in every shard. */
const everywhere = Array.from({ length: shards }, (_, shard) => ({ shard, sequence: 9n }));
const address = ip("203.0.113.10");
const [t1, t2] = ["t1", "t2"].map((name) => ({ name, endpoint: `${name}:1` })) as [
  { name: string; endpoint: string },
  { name: string; endpoint: string },
];
const first: Assignment = {
  epoch: 1n,
  holders: Array.from({ length: shards }, () => ({ primary: t1, standby: t2 })),
};
const whole: PeerReplica = { phase: "serving", lag: 0, flows: 1, complete: true, applied: 10n };
const reportOf = (name: string, change: Partial<PeerReplica> = {}): PeerReport => ({
  name,
  endpoint: `${name}:1`,
  epoch: 1n,
  replicas: new Map(first.holders.map((_, shard) => [shard, { ...whole, ...change }])),
});

describe("a request to change an address's buckets", () => {
  const order = async (buckets: number, options: { leads?: boolean; of?: typeof address } = {}) => {
    const { leads = true, of = address } = options;
    const epochs = new SharedEpochs();
    epochs.create(first);
    const bus = new MemoryBus();
    const published: string[] = [];
    using _listener = bus.listen("baton.cluster.address-buckets", (data) =>
      published.push(Buffer.from(data).toString()),
    );
    const audits: string[] = [];
    const inventory = { addresses: new Map([[address, {}]]) };
    const changes = new BucketChanges({
      clock: systemClock,
      epochs: epochs.view(),
      bus,
      leader: () => (leads ? ({ cluster: { inventory } } as never) : undefined),
      notLeader: () => ({ code: "NOT_LEADER", message: "c2 leads" }),
      audit: (action, entry) => void audits.push(`${action} ${JSON.stringify(entry)}`),
    });
    const reply = await changes.order(of, buckets, "me", signal);
    return { reply, audits, published, newest: epochs.created.at(-1) };
  };

  test("creates the next epoch, and publishes who requested it", async () => {
    const { reply, audits, published, newest } = await order(4);
    const layout = { buckets: 4, generation: 1, before: 1 };
    expect(reply).toEqual({ ok: true, value: { epoch: 2n, layout } });
    expect(newest?.layouts).toEqual(new Map([[address, layout]]));
    expect(audits).toEqual([
      'address-buckets {"address":"203.0.113.10","buckets":"4","generation":"1","epoch":"2","by":"me"}',
    ]);
    expect(JSON.parse(published[0] ?? "")).toMatchObject({ event: "address-buckets", address, buckets: 4, by: "me" });
  });

  test.each([
    ["for an address that is not mapped", 4, { of: ip("203.0.113.99") }, "UNKNOWN_ADDRESS"],
    ["for more buckets than shards", 9, {}, "INVALID_ARGUMENT"],
    ["for the present number", 1, {}, "NOTHING_TO_MOVE"],
    ["at a coordinator that does not lead", 4, { leads: false }, "NOT_LEADER"],
  ] as const)("%s is refused and changes nothing (B1)", async (_what, buckets, options, code) => {
    const { reply, audits, newest } = await order(buckets, options);
    expect(reply).toMatchObject({ ok: false, error: { code } });
    expect(newest?.epoch).toBe(1n);
    expect(audits).toEqual([]);
  });
});

describe("a bucket change", () => {
  const layout: Layout = { buckets: 4, generation: 1, before: 1 };
  const next: Layout = { buckets: 2, generation: 2, before: 4 };
  let cluster = new FakeCluster();
  const applyLayouts = (to: Layout) => cluster.reconciler.applyLayouts(new Map([[address, to]]));
  const stateOf = (name: string) => cluster.node(name).agentState;

  beforeEach(async () => {
    cluster = new FakeCluster();
    for (const agent of cluster.agents) agent.positions = everywhere;
    cluster.connectAll();
    await cluster.addAddress(address, "vm-a");
  });

  test("does not end while an agent without support for buckets publishes all flows in one shard (K6)", async () => {
    cluster.node("vm-a").positions = everywhere.slice(0, 1);
    applyLayouts(layout);
    await cluster.settle();
    expect(cluster.cluster.nodes.get("vm-a")?.current).toBe(true);
    expect(republishedPositions(cluster.cluster, address, layout, shards)).toBeUndefined();
  });

  test("sends the layout and a request for a snapshot to the agents that serve the address", async () => {
    applyLayouts(layout);
    await cluster.settle();
    expect(stateOf("vm-a")?.addresses).toMatchObject([{ address, layout }]);
    expect(stateOf("vm-a")?.barriers).toEqual([{ id: "layout.203.0.113.10.1", address, snapshot: true }]);
    expect(stateOf("vm-b")).toMatchObject({ addresses: [], barriers: [] });
  });

  test("does not end until all agents that serve the address have republished their flows (K6)", async () => {
    expect(republishedPositions(cluster.cluster, address, layout, shards)).toBeUndefined();
    applyLayouts(layout);
    expect(republishedPositions(cluster.cluster, address, layout, shards)).toBeUndefined();
    await cluster.settle();
    expect(republishedPositions(cluster.cluster, address, layout, shards)).toEqual(everywhere);
    await cluster.created(address, "vm-b");
    await cluster.until(() => stateOf("vm-b")?.addresses.some(({ private: own }) => own !== undefined) === true);
    await cluster.settle();
    expect(stateOf("vm-b")?.addresses).toMatchObject([{ address, layout }]);
    expect(republishedPositions(cluster.cluster, address, layout, shards)).toBeDefined();
    cluster.disconnect(cluster.node("vm-a"));
    applyLayouts(next);
    await cluster.settle();
    expect(republishedPositions(cluster.cluster, address, next, shards)).toBeUndefined();
  });

  test("does not end while an agent that has republished is offline, until it has republished again (K6)", async () => {
    applyLayouts(layout);
    await cluster.settle();
    const node = cluster.node("vm-a");
    cluster.disconnect(node);
    expect(republishedPositions(cluster.cluster, address, layout, shards)).toBeUndefined();
    cluster.connect(node);
    await cluster.settle();
    expect(republishedPositions(cluster.cluster, address, layout, shards)).toEqual(everywhere);
  });

  test("does not end until agents that must give up the address have confirmed that to a new leader (K6)", async () => {
    const source = cluster.node("vm-a");
    source.offlineHook = true;
    source.hookOutcome = undefined;
    cluster.disconnect(source);
    cluster.connect(source);
    applyLayouts(layout);
    await cluster.created(address, "vm-b", { offlineSource: true });
    await cluster.until(() => source.agentState?.offline !== undefined);
    cluster.disconnect(source);
    cluster.lead();
    applyLayouts(layout);
    cluster.connect(cluster.node("vm-b"));
    await cluster.settle();
    const addressRemaps = cluster.cluster.addressRemaps(address);
    expect(addressRemaps && instancesOf(addressRemaps)).toContain("vm-a");
    expect(addressRemaps && hasPart("vm-a", addressRemaps)).toBe(false);
    expect(republishedPositions(cluster.cluster, address, layout, shards)).toBeUndefined();
    cluster.connect(source);
    await cluster.settle();
    expect(republishedPositions(cluster.cluster, address, layout, shards)).toEqual(everywhere);
    cluster.disconnect(source);
    await cluster.until(() => cluster.remaps.list(undefined, false)[0]?.phase === "completed");
    cluster.lead();
    applyLayouts(layout);
    cluster.connect(cluster.node("vm-b"));
    await cluster.settle();
    expect(republishedPositions(cluster.cluster, address, layout, shards)).toEqual(everywhere);
  });

  test("leaves the layout in the agents' states when it has ended, without the request for a snapshot", async () => {
    applyLayouts(layout);
    await cluster.settle();
    applyLayouts({ buckets: 4, generation: 1 });
    await cluster.settle();
    expect(stateOf("vm-a")).toMatchObject({ addresses: [{ layout: { buckets: 4, generation: 1 } }], barriers: [] });
  });
});

describe("the previous layout", () => {
  const positions = [{ shard: 0, sequence: 10n }];
  test.each([
    ["all trackers have applied the positions", [reportOf("t1"), reportOf("t2")], true],
    ["the standby does not answer", [reportOf("t1")], false],
    ["the standby is behind the positions", [reportOf("t1"), reportOf("t2", { applied: 9n })], false],
    ["a copy misses messages", [reportOf("t1", { complete: false }), reportOf("t2")], false],
    ["a copy has not caught up", [reportOf("t1"), reportOf("t2", { phase: "tailing" })], false],
  ] as const)(
    "is removed only once every assigned tracker has applied the moved flows: %s (K6)",
    (_what, reports, wanted) => {
      expect(haveApplied(first, [0, 1], positions, reports)).toBe(wanted);
    },
  );

  test("is removed by the leader in a new epoch, unless an agent disconnects first (K6)", async () => {
    const cluster = new FakeCluster();
    for (const agent of cluster.agents) agent.positions = everywhere;
    cluster.connectAll();
    await cluster.addAddress(address, "vm-a");
    const epochs = new SharedEpochs();
    const changed = setBuckets(first, address, 4);
    if (!changed.ok) throw new Error(changed.reason);
    epochs.create(first);
    epochs.create(changed.next);
    let leads = false;
    let applied = 0n;
    let asked = 0;
    /** The agent disconnects while the trackers are queried. */
    let disconnects = true;
    const bus = new MemoryBus();
    const published: string[] = [];
    using _listener = bus.listen("baton.cluster.address-settled", (data) =>
      published.push(Buffer.from(data).toString()),
    );
    const stop = new AbortController();
    const settling = settleLayouts(
      {
        clock: systemClock,
        name: "c1",
        epochs: epochs.view(),
        bus,
        leader: () => (leads ? { cluster: cluster.cluster } : undefined),
        reports: async () => {
          asked++;
          if (disconnects) cluster.disconnect(cluster.node("vm-a"));
          return [reportOf("t1", { applied }), reportOf("t2", { applied })];
        },
        log: quietLog,
      },
      stop.signal,
    );
    cluster.reconciler.applyLayouts(changed.next.layouts ?? new Map());
    await cluster.settle();
    leads = true;
    applied = 9n;
    await waitFor(() => asked > 0, { signal, timeoutMs: 10_000, what: "the trackers to be asked" });
    await cluster.flush();
    expect(epochs.created).toHaveLength(2);
    disconnects = false;
    cluster.connectAll();
    await cluster.settle();
    await waitFor(() => published.length > 0, { signal, timeoutMs: 10_000, what: "the layout to settle" });
    stop.abort(new Error("the test ends"));
    await settling;
    expect(epochs.created.at(-1)?.layouts).toEqual(new Map([[address, { buckets: 4, generation: 1 }]]));
    expect(epochs.created).toHaveLength(3);
    expect(JSON.parse(published[0] ?? "")).toMatchObject({ event: "address-settled", address, buckets: 4, by: "c1" });
  });
});
