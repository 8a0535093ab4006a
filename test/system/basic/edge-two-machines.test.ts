/** Two machines on a LAN, with only the commands of docs/setup/lan.md. */
import { expect, it } from "vitest";
import { runCommand } from "../../../services/lab/command.ts";
import { writeSecretFile } from "../../../src/cluster/authority/identity.ts";
import { expectHidden } from "../edges/hidden-address.ts";
import { type Initialized, TypedCluster, waitMs } from "../secure/typed-cluster.ts";

const address = "10.77.0.100";

it("two machines on a LAN go from nothing to a remap under live connections (X1, X2)", {
  timeout: 600_000,
}, async () => {
  await using cluster = await TypedCluster.create({ name: "baton-t-two", controlHosts: 0, edge: "lan" });
  const addressesAt = (host: string) =>
    runCommand("ip", ["-n", `baton-t-two-${host}`, "-o", "address", "show", "eth0"]);
  const init = ["init", "--agent", "--agents", "vm-b", "--directory", cluster.at("vm-a")];
  const first = await cluster.done<Initialized>("vm-a", init);
  cluster.start("vm-a", first);
  await cluster.join("vm-b", first.joins[0]?.command ?? "");
  await cluster.eventually("vm-a", ["addresses", "add", `${address}/24`, "--instance", "vm-a", "--edge", "lan"]);
  await cluster.connect("old", address);
  const asRootOf = (host: string) => ({ env: { BATON_DIRECTORY: cluster.at(host) } });
  for (const host of ["vm-a", "vm-b"]) {
    const doubts = async () =>
      (await cluster.eventually<{ state: string }[]>(host, ["doctor"], asRootOf(host))).filter(
        ({ state }) => state === "unknown" || state === "failed",
      );
    await expect.poll(doubts, { timeout: waitMs }).toEqual([]);
  }

  const remap = ["remap", address, "--to", "vm-b"];
  await cluster.eventually("vm-a", [...remap, "--yes", "--linger", "200ms", "--wait", "draining"]);
  await cluster.connect("new", address);
  await cluster.expectAlive("old", "vm-a");
  await cluster.expectAlive("new", "vm-b");
  await expectHidden("baton-t-two-vm-a", "baton-t-two-vm-b", address);
  expect(await addressesAt("vm-b")).toContain(`${address}/32`);

  const { id } = await cluster.done<{ id: string }>("vm-a", ["remaps", "deadline", address, "1h"]);
  expect(await cluster.done("vm-a", ["remaps", "show", id.slice(0, 5)])).toMatchObject({ id, phase: "draining" });

  await cluster.client.close("old");
  const follow = ["flows", address, "--follow", "--since", "1h", "--owner", "vm-b", "--limit", "1"];
  const opened = { event: "opened", address, instance: "vm-b" };
  expect(await cluster.done("vm-a", follow, asRootOf("vm-a"))).toMatchObject(opened);
  const identity = cluster.at("vm-b", "alice.json");
  writeSecretFile(identity, JSON.stringify(await cluster.done("vm-a", ["users", "add", "alice", "--role", "view"])));
  expect(await cluster.eventually("vm-b", follow, { env: { BATON_IDENTITY: identity } })).toMatchObject(opened);
  await expect.poll(() => cluster.eventually("vm-a", ["remaps", "--open"]), { timeout: waitMs }).toEqual([]);
  await cluster.expectAlive("new", "vm-b");
  expect(await cluster.eventually("vm-a", ["status"])).toMatchObject({ health: "healthy" });
  expect(await cluster.eventually("vm-b", ["status"], asRootOf("vm-b"))).toMatchObject({ health: "healthy" });

  await cluster.kill("vm-a", "coordinator");
  expect(await cluster.run("vm-b", ["status"], asRootOf("vm-b"))).toMatchObject({
    code: 4,
    stdout: expect.stringMatching(
      /^The cluster's health is unknown.*the agent vm-b\.\n\n.*10\.77\.0\.100 +this host holds it/s,
    ),
  });
});
