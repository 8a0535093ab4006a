/** A secure cluster of the last release, with every kind of setting, under live connections. Each test continues the one before. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
import { type Checkout, unpackCheckout } from "../../support/checkout.ts";
import { endDrain, expectHistory, type Stream, storedAt } from "../../system/secure/grown-cluster.ts";
import { backUp, restore, untilConnected, untilListed } from "../../system/secure/restoring.ts";
import { TypedCluster, waitMs } from "../../system/secure/typed-cluster.ts";

interface Listed {
  readonly id: string;
  readonly phase: string;
  readonly policy: { readonly share?: number };
}

const [first, second, ramped] = ["10.77.0.100", "10.77.0.101", "10.77.0.102"];
const instances = ["vm-a", "vm-b"];
/** In the order of docs/upgrading.md. */
const services = [
  ["c1", "tracker"],
  ["c1", "coordinator"],
  ["vm-a", "agent"],
  ["vm-b", "agent"],
] as const;
const quickly = ["--yes", "--linger", "200ms"];

let released: Checkout;
let cluster: TypedCluster;
let ramp: Listed;
let backup: string;
let history: Record<string, Stream>;

/** This version's command line, whichever version the coordinator has. */
const baton = <T>(...args: string[]): Promise<T> => cluster.eventually<T>("c1", args, { checkout: repositoryRoot });

async function expectConnections(): Promise<void> {
  for (const address of [first, second, ramped]) await cluster.expectAlive(address, "vm-a");
}

async function expectNothingLost(): Promise<void> {
  await untilConnected(cluster, "c1", instances);
  expect(await baton("addresses")).toMatchObject([
    { address: first, instance: "vm-a", edge: { name: "lan" }, group: "web", standbys: ["vm-b"] },
    { address: second, instance: "vm-a", edge: { name: "lan" }, group: "web" },
    { address: ramped, instance: "vm-b", edge: { name: "lan" } },
  ]);
  expect(await baton("instances")).toMatchObject([{ name: "vm-a", cordoned: true }, { name: "vm-b" }]);
  const { share = 100 } = (await baton<Listed>("remaps", "show", ramp.id)).policy;
  expect(share).toBeGreaterThanOrEqual(ramp.policy.share ?? 100);
  await untilListed<Listed>(cluster, "c1", ["remaps"], (remaps) => {
    expect(remaps).toMatchObject([{ id: ramp.id, phase: "draining", flows: { remaining: 10, lost: 0, cut: 0 } }]);
    expect(remaps[0]?.policy.share, "the share of the ramp").toBeGreaterThan(share);
    ramp = remaps[0] ?? ramp;
  });
  await expectHistory(cluster, "c1", history);
  await expectConnections();
}

beforeAll(async () => {
  released = await unpackCheckout("6a57899");
  cluster = await TypedCluster.create({ name: "baton-t-settings", edge: "lan", checkout: released.root });
  const { joins } = await cluster.init("c1", ["--agents", instances.join()]);
  await baton("nodes");
  await Promise.all(joins.map(({ name, command }) => cluster.join(name, command)));
  for (const address of [first, second, ramped]) {
    await baton("addresses", "add", address, "--instance", "vm-a", "--edge", "lan");
    await cluster.connect(address, address);
  }
  await baton("addresses", "set", first, "--group", "web", "--standby", "vm-b");
  await baton("addresses", "set", second, "--group", "web");
  await baton("instances", "cordon", "vm-a");
  ramp = await baton("remap", ramped, "--to", "vm-b", ...quickly, "--ramp", "12m", "--wait", "draining");
  history = await storedAt(cluster, "c1");
  backup = await backUp(cluster, "c1");
}, 5 * waitMs);

afterAll(async () => {
  await cluster?.[Symbol.asyncDispose]();
  released?.[Symbol.dispose]();
});

describe("a cluster of version 0.3.0 with LAN addresses, a group, a standby, a cordon and an open ramp", () => {
  it("loses nothing in an upgrade", async () => {
    cluster.defaults = {};
    for (const [host, service] of services) {
      await cluster.restart(host, service);
      await untilConnected(cluster, "c1", instances);
      await expectConnections();
    }
    await cluster.restart("c1", "nats");
    await expectNothingLost();
  });

  it("loses nothing when this version restores its backup on a new host (Y1)", async () => {
    await cluster.replace("c1");
    await restore(cluster, "c1", backup);
    await expectNothingLost();
    await baton("remaps", "share", ramp.id, "100%");
    await endDrain(cluster, "c1", ramped);
  });

  it("goes back to coordinators of 0.3.0 after this version's settings were used and removed (F15)", async () => {
    const check = ["--check", "http://example.test:8080/whoami"];
    await baton("addresses", "set", ramped, "--on-failover", "cut", ...check);
    await baton("instances", "uncordon", "vm-a");
    await baton("remap", ramped, "--to", "vm-a", ...quickly, "--skip-checks", "--wait", "completed");
    await baton("addresses", "set", ramped, "--on-failover", "follow", "--no-check");
    for (const service of ["coordinator", "tracker"]) await cluster.restart("c1", service, { checkout: released.root });

    const completed = { outcome: "completed", flows: { lost: 0, cut: 0 } };
    expect(await baton("remaps")).toMatchObject([completed, completed]);
    await baton("remap", first, "--to", "vm-b", ...quickly, "--wait", "draining");
    for (const address of [first, second]) {
      await cluster.expectAlive(address, "vm-a");
      await cluster.connect(`new at ${address}`, address);
      await cluster.expectAlive(`new at ${address}`, "vm-b");
    }
  });
});
