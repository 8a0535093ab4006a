/** A cluster whose instances host the shards loses its control host, gets another one, and then loses an instance. */
import { readFileSync, writeFileSync } from "node:fs";
import { expect, it } from "vitest";
import type { MemberView } from "../../../src/core/api/views.ts";
import { readConfigDocument } from "../../../src/runtime/config-file.ts";
import { remap } from "../../system/secure/grown-cluster.ts";
import { backUp, publicAddress, reconnect, restore, untilListed } from "../../system/secure/restoring.ts";
import { TypedCluster } from "../../system/secure/typed-cluster.ts";

const shards = 8;

it("hosting outlasts a restore from files with UTF-16 and CR, and the reserves replace a dead instance (P16)", {
  timeout: 900_000,
}, async () => {
  await using cluster = await TypedCluster.create({
    name: "baton-t-hosted",
    controlHosts: 3,
    env: { BATON_SHARDS: String(shards) },
  });
  const untilHeld = (control: string, names: readonly string[]): Promise<void> =>
    untilListed<MemberView>(cluster, control, ["cluster", "members"], (members) => {
      const full = members.filter(
        ({ state, shards: held }) => state === "alive" && held && held.primaries + held.standbys === shards,
      );
      expect(full.map(({ name }) => name)).toEqual(names);
    });
  const { joins } = await cluster.init("c1", ["--hosting", "--gateways", "gw1", "--agents", "vm-a,vm-b"]);
  await untilHeld("c1", ["c1-tracker"]);
  for (const { name, command } of joins) await cluster.join(name, command);
  await cluster.eventually("c1", ["addresses", "add", publicAddress, "--instance", "vm-a"]);
  await cluster.connect("first", publicAddress);
  for (const file of [cluster.at("c1", "coordinator.yaml"), cluster.at("vm-a", "agent.yaml")])
    writeFileSync(file, `\ufeff${readFileSync(file, "utf8").replaceAll("\n", "\r")}`, "utf16le");
  const backup = await backUp(cluster, "c1");
  await untilHeld("c1", ["vm-a", "vm-b"]);
  await cluster.destroy("c1");

  const restored = await restore(cluster, "c2", backup);
  for (const { name } of joins) await reconnect(cluster, name, restored);
  await untilHeld("c2", ["vm-a", "vm-b"]);
  await remap(cluster, "c2", "vm-b");
  await cluster.expectAlive("first", "vm-a");

  await cluster.kill("vm-a", "agent");
  await untilHeld("c2", ["c1-tracker", "vm-b"]);
  await cluster.add("c2", "c3", "control");
  const settings = ["coordinator", "tracker"].map((role) =>
    readConfigDocument(cluster.at("c3", `${role}.yaml`)).get("hosting"),
  );
  expect(settings).toEqual([true, "reserve"]);
});
