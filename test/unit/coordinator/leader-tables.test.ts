/** The changes that a leader finds for its watchers add up to its lists. */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import type { Leader } from "../../../src/coordinator/leader.ts";
import { LeaderTables } from "../../../src/coordinator/watch/leader-tables.ts";
import { type TableChanges, withoutReportTime } from "../../../src/core/api/cluster-change.ts";
import { defaultPolicy } from "../../../src/core/api/policy.ts";
import type { NodeStatus } from "../../../src/core/node/status.ts";
import { remapOf } from "../../../src/core/remap/view.ts";
import { ClusterCopy } from "../../support/cluster-copy.ts";
import { ip, publicA } from "../../support/fake-cluster.ts";
import { SimulatedCluster } from "../../support/simulated-cluster.ts";

const policy = { ...defaultPolicy, lingerMs: 100 };
const origin = { requestedBy: "test", idempotencyKey: "key" };
let cluster: SimulatedCluster;
let leader: Leader;
let tables: LeaderTables;
let copy: ClusterCopy;

async function watch(): Promise<void> {
  leader = (await cluster.leader()).coordinator.leader as Leader;
  // Instances that are read without a reason would hide a change that nothing notices.
  [tables, copy] = [new LeaderTables(leader, 0), new ClusterCopy()];
}

function round(): TableChanges {
  const steps = tables.changes();
  for (let step = steps.next(); ; step = steps.next()) if (step.done) return step.value;
}

async function expectLists(): Promise<void> {
  await cluster.clock.advance(50);
  copy.take(round());
  const keyed = <Row>(key: keyof Row, rows: readonly Row[]) => new Map(rows.map((row) => [row[key], row]));
  const remaps = leader.cluster.openRemaps().map((state) => ({ ...remapOf(state), samples: [] }));
  expect(copy.tables).toEqual({
    instances: keyed("name", leader.inventory.instances().items.map(withoutReportTime)),
    gateways: keyed("name", leader.inventory.gateways().map(withoutReportTime)),
    addresses: keyed("address", leader.inventory.addresses().items),
    floating: keyed("address", leader.cluster.floating.views("")),
    remaps: keyed("id", remaps),
    evacuations: keyed("id", leader.evacuations.list(true)),
    connections: new Map(),
  });
}

async function follow(isDone: () => unknown): Promise<void> {
  for (let rounds = 0; !isDone(); rounds++) {
    expect(rounds).toBeLessThan(600);
    await expectLists();
  }
}

function report(name: string, fields: Partial<NodeStatus>): void {
  cluster.node(name).outbox.push({ ...cluster.node(name).status(), ...fields });
}

const troublesOf = (name: string): string => copy.tables.instances.get(name)?.troubles?.join() ?? "";

beforeEach(async () => {
  cluster = new SimulatedCluster({ instances: 3, coordinators: 2 });
  await watch();
  await cluster.clock.advance(100);
  await expectLists();
  await cluster.ask((one) => one.addAddress({ address: publicA, instance: "vm-a" }, "test"));
  await expectLists();
});

afterEach(() => cluster[Symbol.dispose]());

describe("the tables of a watch (E18)", () => {
  it("follow an operator's changes, and an instance that goes away", async () => {
    await cluster.ask((one) => one.updateAddress(publicA, { group: "web" }, "test"));
    await expectLists();
    await cluster.ask((one) => one.cordonInstance("vm-c", true, "test"));
    await expectLists();
    cluster.cutOff.add("vm-a");
    await expectLists();
    await cluster.ask((one) => one.removeAddress(publicA, "test"));
    await expectLists();
    await cluster.ask((one) => one.removeInstance("vm-a", "test"));
    await expectLists();
    expect([copy.tables.instances.size, copy.tables.addresses.size]).toEqual([2, 0]);
  });

  it("follow an evacuation and the figures of its remap, and have their last states", async () => {
    cluster.node("vm-a").open(publicA, 5);
    const order = { source: "vm-a", to: ["vm-b"], policy, parallel: 1, confirmed: [], ...origin };
    await cluster.ask((one) => one.evacuations.start(order));
    await follow(() => [...copy.tables.remaps.values()][0]?.flows.remaining === 5);
    cluster.node("vm-a").close(publicA);
    await follow(() => copy.tables.evacuations.size === 0);
    expect(copy.changes.flatMap(({ remaps }) => remaps?.rows ?? []).at(-1)?.phase).toBe("completed");
    expect(copy.changes.flatMap(({ evacuations }) => evacuations?.rows ?? []).at(-1)?.phase).toBe("completed");
  });

  it("follow troubles that another node or an edge causes", async () => {
    report("vm-c", { devices: cluster.node("vm-b").hello().devices });
    await follow(() => troublesOf("vm-b").includes("both have"));
    cluster.cutOff.add("vm-c");
    await follow(() => troublesOf("vm-b") === "");
    report("vm-b", { defaultHops: [ip("10.77.0.250")] });
    await follow(() => troublesOf("vm-b").includes("default route"));
    cluster.cutOff.add("gw1");
    await follow(() => troublesOf("vm-b") === "");
    leader.cluster.edges.setTrouble(publicA, "it has drifted");
    await follow(() => troublesOf("vm-a") === "it has drifted");
  });

  it.each([
    [{ covered: new Set([publicA]) }, { instances: { rows: [{ coveredAddresses: [publicA] }] } }],
    [
      { failoverTroubles: new Map([["vm-a", [{ cause: "no-standby", text: "alone" }]]]) },
      { instances: { rows: [{ troubles: ["alone"], troubleCauses: ["no-standby"] }] } },
    ],
    [{ takers: new Map([[publicA, { instance: "vm-b" }]]) }, { addresses: { rows: [{ takenBy: "vm-b" }] } }],
  ])("follow what the leader concludes about failovers: %o", async (conclusion, change) => {
    await expectLists();
    Object.assign(leader.cluster, conclusion);
    expect(round()).toMatchObject(change);
  });

  it("follow floating addresses", async () => {
    report("vm-b", { floating: [{ address: publicA, holds: true, connectionsLeft: 0, peers: [] }] });
    await follow(() => troublesOf("vm-b").includes("also mapped"));
    await cluster.ask((one) => one.removeAddress(publicA, "test"));
    await expectLists();
    report("vm-b", {});
    await follow(() => copy.tables.floating.size === 0);
  });

  it("compute no view for a report that changes nothing", async () => {
    await expectLists();
    for (const node of cluster.nodes) node.report();
    await cluster.clock.advance(500);
    expect(round()).toMatchObject({ instances: { rows: [] }, addresses: { rows: [] } });
  });

  it("of a new leader have the addresses at once, and the instances when they have had time to connect", async () => {
    (await cluster.leader()).crash();
    cluster.cutOff.add("vm-c");
    await watch();
    copy.take(round());
    expect([copy.tables.addresses.size, copy.changes[0]?.instances]).toEqual([1, undefined]);
    await cluster.clock.advance(10_000);
    await expectLists();
  });
});
