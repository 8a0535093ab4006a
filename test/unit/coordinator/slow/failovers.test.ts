/** Failovers at real coordinators in simulated time. */

import { describe, expect, it, onTestFinished } from "vitest";
import type { RemapPolicy } from "../../../../src/core/api/policy.ts";
import type { AddressUpdate } from "../../../../src/core/api/requests.ts";
import { nodeFeatures } from "../../../../src/core/node/status.ts";
import { failoversAbort } from "../../../../src/core/status/failovers.ts";
import { ip, publicA, publicB } from "../../../support/fake-cluster.ts";
import { SimulatedCluster } from "../../../support/simulated-cluster.ts";
import {
  allRemaps,
  answerTo,
  holders,
  quickPolicy,
  remapRequest,
  storedAudits,
  twoAddresses,
} from "../../../support/simulated-requests.ts";

const names = ["vm-a", "vm-b", "vm-c", "vm-d", "vm-e", "vm-f"];

/** The first instances hold one address each. */
async function guarded(...updates: readonly AddressUpdate[]): Promise<SimulatedCluster> {
  const cluster = new SimulatedCluster({ instances: 2 * updates.length + (updates.length === 1 ? 1 : 0), gateways: 2 });
  onTestFinished(() => cluster[Symbol.dispose]());
  await cluster.leader();
  await cluster.clock.advance(100);
  for (const [index, update] of updates.entries()) {
    const address = ip(`203.0.113.${10 + index}`);
    await cluster.ask((leader) => leader.addAddress({ address, instance: names[index] as string }, "test"));
    await cluster.ask((leader) => leader.updateAddress(address, update, "ops"));
  }
  await cluster.clock.advance(2_000);
  return cluster;
}

function silence(cluster: SimulatedCluster, name: string, gateways = ["gw1", "gw2"]): void {
  for (const gateway of gateways)
    for (const own of cluster.node(name).hello().privateAddresses) cluster.node(gateway).silentHosts.add(own);
}

function kill(cluster: SimulatedCluster, name: string): void {
  silence(cluster, name);
  cluster.cutOff.add(name);
}

async function holdersAfter(cluster: SimulatedCluster, ms: number): Promise<readonly string[]> {
  await cluster.clock.advance(ms);
  return await holders(cluster);
}

async function troubles(cluster: SimulatedCluster): Promise<string> {
  const { items } = await cluster.ask((leader) => leader.listInstances({ pageSize: 0, pageToken: "" }));
  return items.flatMap((instance) => instance.troubles ?? []).join("\n");
}

const standbys = ["vm-b", "vm-c"];

describe("a guarded address", () => {
  it("moves to the first standby when its host is dead, and never back (W1, W2)", async () => {
    const cluster = await guarded({ standbys: ["vm-a", ...standbys] });
    expect(storedAudits(cluster, "")).toContain("address-update by ops");
    kill(cluster, "vm-a");
    expect(await holdersAfter(cluster, 1_000)).toEqual(["vm-b"]);
    cluster.cutOff.clear();
    for (const node of cluster.nodes) node.silentHosts.clear();
    expect(await holdersAfter(cluster, 30_000)).toEqual(["vm-b"]);
    expect(await allRemaps(cluster)).toMatchObject([{ requestedBy: "failover", phase: "completed" }]);
  });

  it.each<[string, (cluster: SimulatedCluster) => unknown]>([
    ["only the holder's agent is gone", (cluster) => cluster.cutOff.add("vm-a")],
    ["one of two gateways reaches the holder", (cluster) => silence(cluster, "vm-a", ["gw1"])],
    ["the leader hears no node", (cluster) => cluster.nodes.map(({ name }) => cluster.cutOff.add(name))],
    [
      "a gateway does not report",
      (cluster) => {
        cluster.cutOff.add("gw2");
        silence(cluster, "vm-a");
      },
    ],
  ])("stays if %s (W1)", async (_, fail) => {
    const cluster = await guarded({ standbys });
    fail(cluster);
    await cluster.clock.advance(10_000);
    expect(await allRemaps(cluster)).toEqual([]);
  });

  it.each<[string, (cluster: SimulatedCluster) => unknown]>([
    ["is cordoned", (cluster) => cluster.ask((leader) => leader.cordonInstance("vm-b", true, "ops"))],
    ["fails the check", (cluster) => Object.assign(cluster.node("vm-b"), { failsChecks: true })],
    ["does not answer a gateway", (cluster) => silence(cluster, "vm-b", ["gw2"])],
    ["has no agent", (cluster) => cluster.cutOff.add("vm-b")],
  ])("leaves a sick holder, and passes a standby that %s (W2)", async (_, spoil) => {
    const cluster = await guarded({ standbys, checks: ["tcp:443"] });
    await spoil(cluster);
    await cluster.clock.advance(2_000);
    cluster.node("vm-a").open(publicA, 3);
    cluster.node("vm-a").failsChecks = true;
    expect(await holdersAfter(cluster, 3_000)).toEqual(["vm-c"]);
    expect(await allRemaps(cluster)).toMatchObject([{ phase: "draining", flows: { atSwitch: 3 } }]);
  });

  it("stays without a healthy standby, and the holder's trouble says why", async () => {
    const cluster = await guarded({ standbys, checks: ["tcp:443"] });
    for (const node of cluster.nodes) node.failsChecks = true;
    expect(await holdersAfter(cluster, 10_000)).toEqual(["vm-a"]);
    expect(await troubles(cluster)).toContain("has no healthy standby: the check tcp:443 does not pass at vm-b");
    const { items } = await cluster.ask((leader) => leader.listInstances({ pageSize: 0, pageToken: "" }));
    expect(items.flatMap(({ troubleCauses = [] }) => troubleCauses)).toEqual(["no-standby"]);
  });

  it("is guarded and followed under the next leader, also if the holder died before that one heard it", async () => {
    const cluster = await guarded({ standbys });
    (await cluster.leader()).crash();
    kill(cluster, "vm-a");
    expect(await holdersAfter(cluster, 20_000)).toEqual(["vm-b"]);
    expect(await allRemaps(cluster)).toMatchObject([{ policy: { follow: true } }]);
  });

  it("is no longer watched without standbys", async () => {
    const cluster = await guarded({ standbys });
    await cluster.ask((leader) => leader.updateAddress(publicA, { standbys: [] }, "ops"));
    await cluster.clock.advance(2_000);
    expect(cluster.nodes.flatMap(({ watched }) => watched.hosts)).toEqual([]);
    kill(cluster, "vm-a");
    expect(await holdersAfter(cluster, 5_000)).toEqual(["vm-a"]);
  });

  it.each([
    [{ standbys: ["gw1"] }, "unknown instance gw1"],
    [{ checks: ["mine"] }, "the agent of vm-a has no check mine"],
    [{ checks: ["8080"] }, "for a port, write tcp:8080"],
  ])("refuses the settings %j", async (update, cause) => {
    const cluster = await guarded({ standbys });
    const answer = await answerTo(cluster, (leader) => leader.updateAddress(publicA, update, "ops"));
    expect(answer).toMatchObject({ error: { message: expect.stringContaining(cause) } });
  });
});

describe("an address on a LAN", () => {
  const address = ip("10.77.0.100");
  const missed = { address, holds: false, unanswered: 3 };

  async function onLan(): Promise<SimulatedCluster> {
    const cluster = new SimulatedCluster({ instances: 3, gateways: 1 });
    onTestFinished(() => cluster[Symbol.dispose]());
    for (const node of cluster.nodes) node.features = nodeFeatures;
    cluster.node("vm-a").claims = [missed];
    await cluster.leader();
    await cluster.clock.advance(100);
    await cluster.ask((leader) => leader.addAddress({ address, instance: "vm-a", edge: "lan" }, "test"));
    cluster.node("vm-a").claims = undefined;
    await cluster.ask((leader) => leader.updateAddress(address, { standbys }, "ops"));
    await cluster.clock.advance(2_000);
    return cluster;
  }

  it("has turns for the standbys that are not cordoned, and a veto while the leader hears the holder (W6)", async () => {
    const cluster = await onLan();
    await cluster.ask((leader) => leader.cordonInstance("vm-b", true, "ops"));
    cluster.node("vm-c").claims = [missed];
    const orderAfter = async (ms: number, name = "vm-c") => {
      await cluster.clock.advance(ms);
      return cluster.node(name).watched.claims?.[0];
    };
    expect(await orderAfter(2_000, "vm-b")).not.toHaveProperty("turn");
    const first = await orderAfter(0);
    expect(first).toMatchObject({ turn: 0, veto: expect.any(Number) });
    expect((await orderAfter(1_000))?.veto).toBeGreaterThan(first?.veto ?? 0);
    cluster.cutOff.add("vm-a");
    const last = await orderAfter(2_000);
    expect(await orderAfter(1_000)).toEqual(last);
  });

  it("does not fail over to standbys that are cut off themselves (W6)", async () => {
    const cluster = await onLan();
    for (const name of standbys) cluster.node(name).claims = [{ ...missed, unanswered: 0, cutOff: true }];
    silence(cluster, "vm-a", standbys);
    cluster.cutOff.add("vm-a");
    expect(await holdersAfter(cluster, 10_000)).toEqual(["vm-a"]);
  });

  it("is adopted where a host has taken it, unless the holder's claim is newer (W7)", async () => {
    const cluster = await onLan();
    cluster.node("vm-c").claims = [{ address, holds: true, unanswered: 0, takenFrom: 0n }];
    expect(await holdersAfter(cluster, 3_000)).toEqual(["vm-a"]);
    cluster.node("vm-c").claims = [{ address, holds: true, unanswered: 0, takenFrom: 1n }];
    expect(await holdersAfter(cluster, 3_000)).toEqual(["vm-c"]);
    expect(await allRemaps(cluster)).toMatchObject([{ requestedBy: "failover", policy: { follow: true } }]);
  });

  it("has the time of the takeover in its report", async () => {
    const cluster = await onLan();
    const takenAtMs = cluster.clock.nowMs() - 60_000;
    cluster.node("vm-c").claims = [{ address, holds: true, unanswered: 0, takenFrom: 1n, takenAgoMs: 60_000 }];
    expect(await holdersAfter(cluster, 3_000)).toEqual(["vm-c"]);
    const [remap] = await allRemaps(cluster);
    expect(Math.abs((remap?.takenOverAtMs ?? 0) - takenAtMs)).toBeLessThanOrEqual(1_000);
  });

  it.each<[string, (cluster: SimulatedCluster) => unknown]>([
    ["has given way", (cluster) => Object.assign(cluster.node("vm-a"), { claims: [missed] })],
    [
      "has a rival",
      (cluster) =>
        Object.assign(cluster.node("vm-a"), { claims: [{ ...missed, holds: true, rival: "02:00:00:00:00:03" }] }),
    ],
    ["is not heard", (cluster) => cluster.cutOff.add("vm-a")],
  ])("is adopted at a neighbour that is no standby only when the holder %s (W7)", async (_what, confirm) => {
    const cluster = await onLan();
    await cluster.ask((leader) => leader.updateAddress(address, { standbys: [] }, "ops"));
    cluster.node("vm-c").claims = [{ address, holds: true, unanswered: 0, takenFrom: 1n }];
    expect(await holdersAfter(cluster, 3_000)).toEqual(["vm-a"]);
    confirm(cluster);
    cluster.node("vm-a").report();
    expect(await holdersAfter(cluster, 30_000)).toEqual(["vm-c"]);
  });

  it.each([
    ["10.77.0.255", "the broadcast address"],
    ["10.77.0.0", "the address of the network"],
    ["10.77.0.12", "private address of vm-b"],
  ])("can't be %s (X8)", async (text, cause) => {
    const request = { address: ip(text), instance: "vm-a", edge: "lan" };
    const answer = await answerTo(await onLan(), (leader) => leader.addAddress(request, "test"));
    expect(answer).toMatchObject({ error: { message: expect.stringContaining(cause) } });
  });
});

describe("the brake (W5)", () => {
  const three = () => guarded({ standbys: ["vm-d"] }, { standbys: ["vm-e"] }, { standbys: ["vm-f"] });

  it("stops three failovers at once, and lets two happen", async () => {
    const cluster = await three();
    for (const name of ["vm-a", "vm-b", "vm-c"]) silence(cluster, name);
    expect(await holdersAfter(cluster, 10_000)).toEqual(["vm-a", "vm-b", "vm-c"]);
    expect(await troubles(cluster)).toContain("3 holders (vm-a, vm-b, vm-c) have failed within a short time");
    const { audits } = await cluster.leader();
    expect(audits.filter(({ action }) => action === "failover-braked")).toMatchObject([{ entry: { hosts: 3 } }]);
    for (const node of cluster.nodes) node.silentHosts.delete(ip("10.77.0.13"));
    expect(await holdersAfter(cluster, 5_000)).toEqual(["vm-d", "vm-e", "vm-c"]);
  });

  it("delays a third failover until a minute has passed", async () => {
    const cluster = await three();
    for (const name of ["vm-a", "vm-b", "vm-c"]) {
      kill(cluster, name);
      await cluster.clock.advance(5_000);
    }
    expect(await holdersAfter(cluster, 30_000)).toEqual(["vm-d", "vm-e", "vm-c"]);
    expect(await holdersAfter(cluster, 20_000)).toEqual(["vm-d", "vm-e", "vm-f"]);
  });
});

describe("the report of a failover (W9)", () => {
  it("has the connections that the trackers knew at the dead holder", async () => {
    const cluster = await guarded({ standbys });
    cluster.node("vm-a").open(publicA, 20);
    kill(cluster, "vm-a");
    await cluster.clock.advance(5_000);
    await cluster.ask((leader) => leader.removeInstance("vm-a", "ops"));
    await cluster.clock.advance(2_000);
    const [remap] = await allRemaps(cluster);
    expect([remap?.flows.lost, remap?.flowsUnknown]).toEqual([20, undefined]);
  });

  it("says that they are unknown if the leader has never heard the holder", async () => {
    const cluster = await guarded({ standbys });
    (await cluster.leader()).crash();
    kill(cluster, "vm-a");
    await cluster.clock.advance(20_000);
    expect(await allRemaps(cluster)).toMatchObject([{ flowsUnknown: true }]);
  });
});

describe("a failover without trackers (W16)", () => {
  const checks = ["tcp:443"];
  const loadsNothing = (cluster: SimulatedCluster): void => {
    const node = cluster.node("vm-b");
    const status = node.status.bind(node);
    node.status = () => ({ ...status(), loads: [] });
  };
  const loseTrackers = (cluster: SimulatedCluster): void => void Object.assign(cluster, { hasTrackers: false });

  it.each([
    ["the standby reaches none", loadsNothing, "vm-b to load the connections of vm-a"],
    ["none answers the leader", loseTrackers, "tracker to apply the snapshot"],
  ])("moves the address, follows the holder, says so and ends, if %s", async (_, fail, cause) => {
    const cluster = await guarded({ standbys, checks });
    cluster.node("vm-a").open(publicA, 3);
    fail(cluster);
    cluster.node("vm-a").failsChecks = true;
    expect(await holdersAfter(cluster, 5_000)).toEqual(["vm-b"]);
    expect(cluster.node("vm-b").agentState?.addresses[0]?.follows).toMatchObject([
      { owner: "vm-a", unknown: "follow" },
    ]);
    (await cluster.leader()).crash();
    await cluster.leader();
    cluster.node("vm-a").close(publicA);
    await cluster.clock.advance(15_000);
    const remarks = [expect.stringMatching(`without the trackers.*${cause}.*Old TCP connections continue`)];
    expect(await allRemaps(cluster)).toMatchObject([{ outcome: "completed", flows: { atSwitch: 3 }, remarks }]);
  });

  it("ends its drain if they fail after the move", async () => {
    const cluster = await guarded({ standbys, checks });
    cluster.node("vm-a").open(publicA, 3);
    cluster.node("vm-a").failsChecks = true;
    await cluster.clock.advance(20_000);
    expect((await allRemaps(cluster))[0]).not.toHaveProperty("remarks");
    loseTrackers(cluster);
    cluster.node("vm-a").close(publicA);
    await cluster.clock.advance(15_000);
    const remarks = [expect.stringContaining("to count the connections of vm-a")];
    expect(await allRemaps(cluster)).toMatchObject([{ outcome: "completed", remarks }]);
  });

  it("moves all addresses of a group", async () => {
    const cluster = await twoAddresses();
    await cluster.ask((leader) => leader.updateAddress(publicB, { group: "web" }, "ops"));
    await cluster.ask((leader) => leader.updateAddress(publicA, { group: "web", standbys: ["vm-b"], checks }, "ops"));
    await cluster.clock.advance(2_000);
    loadsNothing(cluster);
    cluster.node("vm-a").failsChecks = true;
    expect(await holdersAfter(cluster, 5_000)).toEqual(["vm-b", "vm-b"]);
  });

  it("differs from an operator's remap, which aborts", async () => {
    const cluster = await guarded({ standbys });
    loadsNothing(cluster);
    await cluster.ask((leader) => leader.createRemap(remapRequest(publicA, "vm-b")));
    expect(await holdersAfter(cluster, 60_000)).toEqual(["vm-a"]);
    expect(await allRemaps(cluster)).toMatchObject([{ phase: "aborted" }]);
  });
});

it("a failover that aborts is a failure of the cluster, also at the next leader, until the holder works (W17)", async () => {
  const cluster = await guarded({ standbys: ["vm-b"], checks: ["tcp:443"] });
  const findingAfter = async (ms: number) => {
    await cluster.clock.advance(ms);
    const { items } = await cluster.ask((leader) => leader.listInstances({ pageSize: 0, pageToken: "" }));
    return failoversAbort({ nodes: { instances: items, gateways: [], openRemaps: [] } })?.text;
  };
  const text = /203.0.113.10 must fail over, because the check tcp:443 fails at vm-a.*has aborted: vm-b: no room/;
  cluster.node("vm-b").faults = [{ code: "NODE_FAILED", message: "no room" }];
  cluster.node("vm-a").failsChecks = true;
  expect(await findingAfter(3_000)).toMatch(text);
  (await cluster.leader()).crash();
  await cluster.leader();
  expect(await findingAfter(2_000)).toMatch(text);
  cluster.node("vm-a").failsChecks = false;
  expect(await findingAfter(2_000)).toBeUndefined();
});

describe("new connections (W8)", () => {
  const checks = ["tcp:443"];
  const shared = { sharePercent: 20, clientAffinityMs: 60_000 };

  async function draining(policy: Partial<RemapPolicy>, update: AddressUpdate = {}): Promise<SimulatedCluster> {
    const cluster = await guarded(update);
    cluster.node("vm-a").open(publicA, 1);
    const request = remapRequest(publicA, "vm-b", { policy: { ...quickPolicy, ...policy } });
    await cluster.ask((leader) => leader.createRemap(request));
    await cluster.clock.advance(3_000);
    return cluster;
  }

  /** The share and the affinity at the entry, a second later. */
  async function ordersAt(cluster: SimulatedCluster, entry: string): Promise<unknown[]> {
    await cluster.clock.advance(1_000);
    const address = cluster.node(entry).agentState?.addresses[0];
    return [address?.share?.percent, address?.follows[0]?.clientAffinityMs];
  }

  it("avoid a dead source, also at the next leader, until it answers again", async () => {
    const cluster = await draining(shared);
    cluster.cutOff.add("vm-a");
    expect(await ordersAt(cluster, "vm-b")).toEqual([20, 60_000]);
    silence(cluster, "vm-a", ["vm-b"]);
    expect(await ordersAt(cluster, "vm-b")).toEqual([100, undefined]);
    await cluster.clock.advance(1_000);
    expect(await troubles(cluster)).toContain("vm-a gets no new connections of 203.0.113.10");
    (await cluster.leader()).crash();
    await cluster.leader();
    expect(await ordersAt(cluster, "vm-b")).toEqual([100, undefined]);
    cluster.node("vm-b").silentHosts.clear();
    expect(await ordersAt(cluster, "vm-b")).toEqual([20, 60_000]);
  });

  it.each([
    ["vm-b", {}],
    ["vm-a", { steer: "source" }],
  ] as const)("at the entry %s avoid the one side that fails a check", async (entry, steering) => {
    const cluster = await draining({ ...shared, ...steering }, { checks });
    for (const [source, target, ...orders] of [
      [true, false, 100, undefined],
      [true, true, 20, 60_000],
      [false, true, 0, undefined],
      [false, false, 20, 60_000],
    ] as const) {
      Object.assign(cluster.node("vm-a"), { failsChecks: source }).report();
      Object.assign(cluster.node("vm-b"), { failsChecks: target }).report();
      expect(await ordersAt(cluster, entry)).toEqual(orders);
    }
  });

  it.each<[string, Partial<RemapPolicy>, AddressUpdate, string]>([
    ["the source of a share", shared, {}, "vm-a"],
    ["a relay that passes the checks", { steer: "source" }, { checks }, "vm-a"],
    ["no relay whose server may be stopped", { steer: "source" }, {}, "vm-b"],
    ["no source of a plain drain", {}, { checks }, "vm-b"],
  ])("go from a dead target to %s", async (_, policy, update, holder) => {
    const cluster = await draining(policy, update);
    kill(cluster, "vm-b");
    silence(cluster, "vm-b", ["vm-a"]);
    expect(await holdersAfter(cluster, 2_000)).toEqual([holder]);
    await cluster.clock.advance(3_000);
    expect((await allRemaps(cluster)).at(-1)).toMatchObject({ target: holder, phase: "draining" });
  });

  it("go past a dead relay to the holder, if the address has standbys", async () => {
    const cluster = await draining({ steer: "source" }, { standbys: ["vm-c"] });
    kill(cluster, "vm-a");
    await cluster.clock.advance(1_500);
    const [, failover] = await allRemaps(cluster);
    expect(failover).toMatchObject({ target: "vm-b", failover: expect.stringContaining("the relay vm-a") });
    expect(cluster.node("gw1").gatewayState?.mappings).toMatchObject([{ private: failover?.targetPrivate }]);
  });
});

it("a failover cuts on request, also at the next leader, and leaves a store that version 0.3.0 can read (W3)", async () => {
  const cluster = await guarded({ standbys, checks: ["https:443/"], onFailover: "cut" });
  (await cluster.leader()).crash();
  await cluster.leader();
  cluster.node("vm-a").open(publicA, 3);
  cluster.node("vm-a").failsChecks = true;
  await cluster.clock.advance(5_000);
  expect(await allRemaps(cluster)).toMatchObject([{ outcome: "cut", flows: { cut: 3 } }]);
  const read = [...cluster.store.entries.values()]
    .map(({ value }) => JSON.parse(Buffer.from(value ?? []).toString() || "{}"))
    .map(({ whole, value }) => whole ?? value)
    .filter((record) => record?.kind === "address-settings" || record?.phase?.kind === "completed");
  expect(read).toHaveLength(2);
  expect(JSON.stringify(read)).not.toMatch(/"https:|onFailover/);
});

it("a failover that cuts also cuts the other addresses of the group (W3)", async () => {
  const cluster = await twoAddresses();
  const update = { group: "web", standbys: ["vm-b"], checks: ["tcp:80"], onFailover: "cut" } as const;
  await cluster.ask((leader) => leader.updateAddress(publicB, { group: "web" }, "ops"));
  await cluster.ask((leader) => leader.updateAddress(publicA, update, "ops"));
  await cluster.clock.advance(2_000);
  cluster.node("vm-a").failsChecks = true;
  await cluster.clock.advance(5_000);
  expect((await allRemaps(cluster)).map(({ policy }) => policy.follow)).toEqual([false, false]);
});

it("a remap is refused if it has more than eight checks with those of the address", async () => {
  const cluster = await guarded({ checks: Array.from({ length: 8 }, (_, index) => `tcp:${index + 1}`) });
  const request = remapRequest(publicA, "vm-b", { policy: { ...quickPolicy, checks: ["tcp:80"] } });
  const answer = await answerTo(cluster, (leader) => leader.createRemap(request));
  expect(answer).toMatchObject({ error: { message: expect.stringContaining("9 checks, but at most 8") } });
});

it("a repeated request finds the remap whose return path IPVS has decided", async () => {
  const cluster = await guarded({ group: "web" });
  cluster.node("vm-a").listeners = [{ port: "tcp/80", address: ip("10.77.0.11"), directRouting: true }];
  cluster.node("vm-a").open(publicA, 1);
  const create = async (idempotencyKey: string) => {
    await cluster.clock.advance(3_000);
    return await cluster.ask((leader) => leader.createRemap(remapRequest(publicA, "vm-b", { idempotencyKey })));
  };
  const { id } = await create("first");
  expect(await create("second")).toMatchObject({ id, policy: { returnPath: "direct" } });
});
