/** "Without a backup" in docs/runbook.md: a new cluster takes over the instances of a lost one. */
import { readFileSync, writeFileSync } from "node:fs";
import { expect, it } from "vitest";
import { type Initialized, TypedCluster, waitMs } from "../../system/secure/typed-cluster.ts";
import { expectShown } from "../../walkthrough/output.ts";

const shownStatus = { page: "docs/runbook.md", command: "baton status" };
const address = "10.77.0.100";

it("instances join a new cluster after the loss of the only control host, and keep their connections", {
  timeout: 600_000,
}, async () => {
  await using cluster = await TypedCluster.create({ name: "baton-t-anew", controlHosts: 2, edge: "lan" });
  const init = async (host: string): Promise<Initialized["joins"]> => {
    const args = ["init", "--agents", "vm-a,vm-b", "--directory", cluster.at(host)];
    const initialized = await cluster.done<Initialized>(host, args);
    cluster.start(host, initialized);
    return initialized.joins;
  };
  const addTo = (instance: string): string[] => ["addresses", "add", address, "--instance", instance, "--edge", "lan"];
  for (const { name, command } of await init("c1")) await cluster.join(name, command);
  // After a remap, both instances have a state of the first cluster.
  await cluster.eventually("c1", addTo("vm-b"));
  await cluster.eventually("c1", [
    "remap",
    address,
    "--to",
    "vm-a",
    "--yes",
    "--linger",
    "200ms",
    "--wait",
    "completed",
  ]);
  await cluster.connect("old", address);

  await cluster.destroy("c1");
  const status = await cluster.run("vm-a", ["status"], { env: { BATON_DIRECTORY: cluster.at("vm-a") } });
  expectShown({ ...shownStatus, nth: 2 }, status.stdout);
  for (const { name, command } of await init("c2")) {
    const file = cluster.at(name, "agent.yaml");
    await cluster.stop(name, "agent");
    writeFileSync(file, readFileSync(file, "utf8").replaceAll(cluster.address("c1"), cluster.address("c2")));
    await cluster.join(name, command);
  }
  const heldBack = { heldBack: expect.any(String) };
  await expect
    .poll(() => cluster.eventually("c2", ["instances"]), { timeout: waitMs, interval: 1_000 })
    .toMatchObject([heldBack, heldBack]);
  await cluster.expectAlive("old", "vm-a");
  await cluster.eventually("c2", addTo("vm-a"));
  await cluster.done("c2", ["cluster", "begin-anew"]);
  expect(await cluster.eventually("c2", ["status"])).toMatchObject({ health: "healthy" });

  await cluster.eventually("c2", ["remap", address, "--to", "vm-b", "--yes", "--wait", "draining"]);
  await cluster.connect("new", address);
  await cluster.expectAlive("old", "vm-a");
  await cluster.expectAlive("new", "vm-b");
  expectShown(shownStatus, (await cluster.run("c2", ["status"])).stdout);
});
