/** The README's cluster loses its first host, which directs it and has an address. The steps are those of docs/runbook.md and docs/operations/backup.md. */
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { expect, it } from "vitest";
import { backUp, reconnect, restore, untilConnected } from "../../system/secure/restoring.ts";
import { type Initialized, TypedCluster } from "../../system/secure/typed-cluster.ts";

/** Both are at the lost host. The operator takes the first to vm-b before the repair. */
const [taken, left] = ["10.77.0.100", "10.77.0.101"];

const add = (cluster: TypedCluster, control: string, address: string, instance: string) =>
  cluster.eventually(control, ["addresses", "add", address, "--instance", instance, "--edge", "lan"]);

async function init(cluster: TypedCluster, host: string): Promise<void> {
  const args = ["init", "--agent", "--agents", "vm-b", "--directory", cluster.at(host)];
  const first = await cluster.done<Initialized>(host, args);
  cluster.start(host, first);
  await cluster.join("vm-b", first.joins[0]?.command ?? "");
}

/** Each returns the new control host, and the host that has the address `left` afterwards. */
const repairs: Record<string, (cluster: TypedCluster, backup: string) => Promise<[string, string]>> = {
  async "a restore at the same address"(cluster, backup) {
    await cluster.powerOff("vm-a");
    await cluster.powerOn("vm-a");
    await cluster.serve();
    await restore(cluster, "vm-a", backup);
    return ["vm-a", "vm-a"];
  },
  async "a restore at another address"(cluster, backup) {
    await reconnect(cluster, "vm-b", await restore(cluster, "vm-c", backup));
    await cluster.eventually("vm-c", ["remap", left, "--to", "vm-b", "--no-follow", "--yes"]);
    await cluster.done("vm-c", ["nodes", "revoke", "vm-a"]);
    await cluster.eventually("vm-c", ["instances", "rm", "vm-a"]);
    await cluster.add("vm-c", "vm-c", "agent");
    return ["vm-c", "vm-b"];
  },
  async "a new cluster"(cluster) {
    const file = cluster.at("vm-b", "agent.yaml");
    await cluster.stop("vm-b", "agent");
    writeFileSync(file, readFileSync(file, "utf8").replaceAll(cluster.address("vm-a"), cluster.address("vm-c")));
    await init(cluster, "vm-c");
    await add(cluster, "vm-c", taken, "vm-b");
    await add(cluster, "vm-c", left, "vm-c");
    await cluster.done("vm-c", ["cluster", "begin-anew"]);
    return ["vm-c", "vm-c"];
  },
};

it.for(Object.entries(repairs))(
  "%s replaces a control host that also served clients",
  { timeout: 600_000 },
  async ([, repair]) => {
    await using cluster = await TypedCluster.create({
      name: "baton-t-first",
      controlHosts: 0,
      instances: 3,
      edge: "lan",
    });
    await init(cluster, "vm-a");
    for (const address of [taken, left]) await add(cluster, "vm-a", address, "vm-a");
    const backup = await backUp(cluster, "vm-a");
    await cluster.destroy("vm-a");
    await cluster.eventually("vm-b", ["addresses", "take", taken], { env: { BATON_DIRECTORY: cluster.at("vm-b") } });
    await cluster.connect("meanwhile", taken);

    const [control, holder] = await repair(cluster, backup);
    await untilConnected(cluster, control, [control, "vm-b"].sort());
    // The roll call after a restore outlasts the agents' connections by some seconds.
    const [program, ...args] = [...cluster.inside(holder), "ip", "address"];
    await expect.poll(() => execFileSync(program, args, { encoding: "utf8" }), { timeout: 60_000 }).toContain(left);
    await cluster.connect("afterwards", left);
    await cluster.expectAlive("afterwards", holder);
    await cluster.eventually(control, ["remap", taken, "--to", control, "--yes", "--wait", "draining"]);
    await cluster.connect("moved", taken);
    await cluster.expectAlive("moved", control);
    await cluster.expectAlive("meanwhile", "vm-b");
  },
);
