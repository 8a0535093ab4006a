/** The loss of the only control host, with the commands of docs/operations/backup.md. */
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Identity } from "../../../src/cluster/authority/identity.ts";
import { endDrain, remap } from "../secure/grown-cluster.ts";
import {
  publicAddress,
  restore,
  startSecure,
  untilConnected,
  untilListed,
  untilTrusting,
} from "../secure/restoring.ts";
import { TypedCluster } from "../secure/typed-cluster.ts";

const stepMs = 300_000;

describe("a backup of a secure cluster", { timeout: stepMs }, () => {
  let cluster: TypedCluster;
  let file = "";

  beforeAll(async () => {
    cluster = await TypedCluster.create({ name: "baton-t-backup", controlHosts: 2, instances: 4 });
    await startSecure(cluster);
    await cluster.add("c1", "vm-c", "agent");
  }, stepMs);

  afterAll(async () => await cluster?.[Symbol.asyncDispose]());

  it("is one file that only its owner can read, also while a remap drains", async () => {
    await remap(cluster, "c1", "vm-b");
    await cluster.connect("second", publicAddress);
    file = join(cluster.directory, "baton.backup");
    const { code, stdout } = await cluster.run("c1", ["backup", file, "--directory", cluster.at("c1")]);
    expect({ code, stdout }).toEqual({ code: 0, stdout: expect.stringContaining("key of the cluster's CA") });
    expect(statSync(file).mode & 0o777).toBe(0o600);
    expect(readdirSync(cluster.directory).filter((name) => name.includes("backup"))).toEqual(["baton.backup"]);
  });

  it("is not restored beside the running cluster, nor on a host that is not empty (Y3)", async () => {
    expect(await cluster.run("c2", ["restore", file, "--directory", cluster.at("c2")])).toMatchObject({
      code: 3,
      stderr: expect.stringContaining("still runs: a coordinator answers at 10.77.0.41:7400"),
    });
    expect(existsSync(cluster.at("c2"))).toBe(false);
    expect(await cluster.run("c1", ["restore", file, "--directory", cluster.at("c1")])).toMatchObject({
      code: 3,
      stderr: expect.stringContaining("this host is not empty"),
    });
  });

  it("is restored on a new host, keeps all connections open, and undoes no later join, remap or revocation (Y1, Y2)", async () => {
    await cluster.add("c1", "vm-d", "agent");
    await cluster.done("c1", ["nodes", "revoke", "vm-c"]);
    await endDrain(cluster, "c1", "first");
    await remap(cluster, "c1", "vm-d");
    await cluster.connect("third", publicAddress);
    const { serial } = Identity.read(cluster.at("vm-c", "state/identity/agent.json"));
    await untilTrusting(cluster, ["gw1"], [serial]);
    const natsConf = readFileSync(cluster.at("c1", "nats.conf"), "utf8");

    await cluster.replace("c1");
    expect(await restore(cluster, "c1", file)).toMatchObject({ reconnect: null, notes: [] });
    expect(readFileSync(cluster.at("c1", "nats.conf"), "utf8")).toBe(natsConf);
    await untilListed(cluster, "c1", ["nodes"], (nodes) => {
      expect(nodes).toContainEqual(expect.objectContaining({ serial, revoked: true }));
      expect(nodes).toContainEqual(expect.objectContaining({ name: "vm-d", revoked: false }));
    });
    await untilConnected(cluster, "c1", ["vm-a", "vm-b", "vm-d"]);
    await untilListed(cluster, "c1", ["addresses"], (all) => expect(all).toMatchObject([{ instance: "vm-d" }]));
    await cluster.expectAlive("second", "vm-b");
    await cluster.expectAlive("third", "vm-d");
    await endDrain(cluster, "c1", "second");
  });

  it("then lets a host join, moves the address to it, and revokes another", async () => {
    await cluster.stop("vm-c", "agent");
    await cluster.add("c1", "vm-c", "agent");
    await remap(cluster, "c1", "vm-c");
    await cluster.connect("fourth", publicAddress);
    await cluster.done("c1", ["nodes", "revoke", "vm-a"]);
    await untilConnected(cluster, "c1", ["vm-b", "vm-c", "vm-d"]);
    await cluster.expectAlive("third", "vm-d");
    await cluster.expectAlive("fourth", "vm-c");
  });
});
