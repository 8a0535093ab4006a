/** A host enters a cluster after a wrong start, and is removed when it has died. The tests build on each other. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { TypedCluster } from "../secure/typed-cluster.ts";
import { address, expectRefused, init, leave, patience, untilConnected, untilHealthy } from "./leaving.ts";

let cluster: TypedCluster;

beforeAll(async () => {
  cluster = await TypedCluster.create({ name: "baton-t-one", controlHosts: 0, edge: "lan" });
});
afterAll(async () => await cluster[Symbol.asyncDispose]());

it("a host with a cluster of its own joins another one only after it has left the first (A16)", async () => {
  const [{ joins }] = await Promise.all([
    init(cluster, "vm-a", "--agent", "--agents", "vm-b"),
    init(cluster, "vm-b", "--agent"),
  ]);
  const line = joins[0]?.command ?? "";
  await untilConnected(cluster, "vm-a", { "vm-a": true });
  const refusal = await expectRefused(cluster, "vm-b", line);
  expect(refusal).toMatch(/belongs to the cluster baton-\w+ with its .*, and the token is for the cluster baton-/);
  await leave(cluster, "vm-b", refusal, ["agent", "coordinator", "tracker", "nats"]);
  await cluster.join("vm-b", line);
  await untilConnected(cluster, "vm-a", { "vm-a": true, "vm-b": true });
  await expectRefused(cluster, "vm-b", "baton init --agent");
  await untilHealthy(cluster, "vm-a");
}, 600_000);

it("one command removes a dead host that has an address, and its certificate no longer works (W14)", async () => {
  await cluster.eventually("vm-a", ["addresses", "add", address, "--instance", "vm-b", "--edge", "lan"]);
  await cluster.connect("lost", address);
  await cluster.powerOff("vm-b");
  expect(await cluster.run("vm-a", ["nodes", "remove", "vm-b"])).toMatchObject({ code: 3 });
  await untilConnected(cluster, "vm-a", { "vm-a": true, "vm-b": false });
  for (const args of [["drain", "vm-b"], ["status"]])
    expect(JSON.stringify(await cluster.run("vm-a", args))).toContain("baton evacuate vm-b --no-follow");
  expect(await cluster.done("vm-a", ["nodes", "remove", "vm-b", "--dead"])).toEqual({
    removed: "vm-b",
    withoutStandby: [],
    moves: [{ address, target: "vm-a" }],
  });
  expect(await cluster.done("vm-a", ["remaps", "--open"])).toEqual([]);
  await untilHealthy(cluster, "vm-a");
  await cluster.client.open({ group: "new", kind: "echo", to: address, count: 5 });
  await cluster.expectAlive("new", "vm-a");

  await cluster.powerOn("vm-b");
  const asRemoved = () => cluster.run("vm-b", ["status"], { env: { BATON_DIRECTORY: cluster.at("vm-b") } });
  await expect.poll(asRemoved, patience).toMatchObject({ code: 3, stderr: expect.stringContaining("is revoked") });
}, 600_000);
