/** Control hosts that join, leave, crash and return, and clusters of earlier versions that grow. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { runCommand } from "../../../services/lab/command.ts";
import { unpackCheckout } from "../../support/checkout.ts";
import { newNatsServer } from "../../support/nats-server.ts";
import {
  address,
  beginCluster,
  endDrain,
  expectCopies,
  expectHistory,
  remap,
  storedAt,
  streamNames,
  streamsAt,
} from "../../system/secure/grown-cluster.ts";
import { TypedCluster, waitMs } from "../../system/secure/typed-cluster.ts";
import { isFull } from "../extent.ts";

const services = ["nats", "tracker", "coordinator"];

async function logged(cluster: TypedCluster, host: string, text: string): Promise<void> {
  await expect
    .poll(() => cluster.log(host, "coordinator").includes(text), { timeout: 3 * waitMs, interval: 20 })
    .toBe(true);
}

/** Waits until nobody has connected to the host's port for routes for three seconds. */
async function untilUncalled(cluster: TypedCluster, host: string): Promise<void> {
  const [program, ...prefix] = cluster.inside(host);
  const nft = (command: string): Promise<string> => runCommand(program, [...prefix, "nft", command]);
  const chain = "type filter hook input priority 0; iif != lo tcp dport 6222 counter name routes;";
  await nft(`table inet calls { counter routes { }; chain input { ${chain} }; }`);
  let quiet = 0;
  const quietLooks = async (): Promise<number> => {
    quiet = (await nft("reset counter inet calls routes")).includes("packets 0 ") ? quiet + 1 : 0;
    return quiet;
  };
  await expect.poll(quietLooks, { timeout: waitMs, interval: 1_000 }).toBe(4);
}

describe.skipIf(!newNatsServer)("control hosts", { timeout: 1_800_000 }, () => {
  it("of a cluster that version 0.2.0 has made grow to three after an upgrade, and nothing is lost (C2)", async () => {
    using released = await unpackCheckout("dc4d7ca");
    await using cluster = await TypedCluster.create({
      name: "baton-t-grown",
      controlHosts: 3,
      checkout: released.root,
    });
    await beginCluster(cluster);
    const people = Object.fromEntries(["alice", "bob"].map((name) => [name, cluster.at(`${name}.json`)]));
    for (const [name, file] of Object.entries(people))
      writeFileSync(file, JSON.stringify(await cluster.done("c1", ["users", "add", name])), { mode: 0o600 });
    await cluster.done("c1", ["users", "revoke", "bob"]);
    await remap(cluster, "c1", "vm-b");
    await cluster.connect("at-b", address);
    const before = await storedAt(cluster, "c1");
    const addresses = await cluster.done<{ address: string; instance: string }[]>("c1", ["addresses"]);

    cluster.defaults = {};
    for (const [host, service] of [
      ["c1", "tracker"],
      ["c1", "coordinator"],
      ["gw1", "gateway"],
      ["vm-a", "agent"],
      ["vm-b", "agent"],
    ] as const)
      await cluster.restart(host, service);
    await cluster.eventually("c1", ["addresses"]);
    expect(await cluster.run("c1", ["nodes", "add", "c2", "--role", "control"])).toMatchObject({
      code: 3,
      stderr: expect.stringMatching(
        /runs nats-server 2\.\d+\.\d+, and several copies need 2\.11\.5 or newer: restart nats-server/,
      ),
    });
    await cluster.stop("c1", "nats");
    cluster.start("c1", { toStart: [`${newNatsServer} --config ${cluster.at("c1", "nats.conf")}`] });
    for (const host of ["c2", "c3"]) await cluster.add("c1", host, "control");
    const withoutEvents = streamNames.filter((name) => name !== "BATON_CONNECTIONS");
    await expectCopies(cluster, "c3", ["c1", "c2", "c3"], withoutEvents);

    await cluster.destroy("c1");
    await expectHistory(cluster, "c2", before);
    const as = (name: string) => ({
      env: { BATON_IDENTITY: people[name] ?? "", BATON_ENDPOINT: `${cluster.address("c2")}:7400` },
    });
    expect(await cluster.eventually("vm-a", ["addresses"], as("alice"))).toMatchObject(
      addresses.map(({ address, instance }) => ({ address, instance })),
    );
    expect((await cluster.run("vm-a", ["addresses"], as("bob"))).stderr).toContain("the certificate of bob is revoked");
    await cluster.expectAlive("at-a", "vm-a");
    await endDrain(cluster, "c2", "at-a");
    await remap(cluster, "c3", "vm-a");
    await cluster.expectAlive("at-b", "vm-b");
  });

  it("take a cluster that began without certificates out of NATS's global account", async () => {
    await using cluster = await TypedCluster.create({ name: "baton-t-grown", controlHosts: 3 });
    mkdirSync(cluster.at("c1"));
    const file = (name: string): string => cluster.at("c1", name);
    for (const [service, name, ...more] of [
      ["nats", "nats.conf"],
      ["tracker", "tracker.yaml"],
      ["coordinator", "coordinator.yaml", "--public", "203.0.113.0/24"],
    ] as const) {
      const { stdout } = await cluster.run("c1", ["config", service, ...more]);
      writeFileSync(
        file(name),
        stdout.replaceAll("/var/lib/baton", file("state")).replaceAll("/run/baton", file("run")),
      );
    }
    mkdirSync(file("run"));
    const start = (service: string): string => `baton ${service} --config ${file(`${service}.yaml`)}`;
    cluster.start("c1", {
      toStart: [`${newNatsServer} --config ${file("nats.conf")}`, start("tracker"), start("coordinator")],
    });
    await cluster.eventually("c1", ["addresses"]);
    await cluster.done("c1", ["init", "--directory", file("")]);
    const lines = `include "nats-users.conf"\npid_file: "${file("run/nats.pid")}"\n`;
    writeFileSync(file("nats.conf"), readFileSync(file("nats.conf"), "utf8") + lines);
    for (const service of services) await cluster.restart("c1", service);
    await cluster.eventually("c1", ["addresses"]);
    expect((await cluster.run("c1", ["nodes", "add", "c2", "--role", "control"])).stderr).toContain(
      "baton nodes require-certificates",
    );
    await cluster.eventually("c1", ["nodes", "require-certificates"]);
    const doctor = async () => (await cluster.run("c1", ["doctor"])).stdout;
    await expect.poll(doctor, { timeout: waitMs }).toContain("members can write to the coordinators' streams");
    const before = await storedAt(cluster, "c1");

    for (const host of ["c2", "c3"]) await cluster.add("c1", host, "control");
    await expectCopies(cluster, "c3", ["c1", "c2", "c3"]);
    expect((await storedAt(cluster, "c3"))["BATON_AUDIT"]?.messages).toEqual(
      expect.arrayContaining([...(before["BATON_AUDIT"]?.messages ?? ["none"])]),
    );
    await expect.poll(doctor, { timeout: waitMs }).toMatch(/every connection needs a certificate\n/);
    expect(readFileSync(file("nats-users.conf"), "utf8")).not.toContain("anonymous");
  });

  it("move the store although the coordinator that moves it is killed in each step (C2)", async () => {
    await using cluster = await TypedCluster.create({ name: "baton-t-grown", controlHosts: 3 });
    await beginCluster(cluster);
    await remap(cluster, "c1", "vm-b");
    const before = await storedAt(cluster, "c1");
    for (const host of ["c2", "c3"]) await cluster.add("c1", host, "control");
    for (const step of ["moving the store", "restarting nats-server", "restoring the store"]) {
      await logged(cluster, "c1", step);
      await cluster.kill("c1", "coordinator");
      expect(cluster.log("c1", "coordinator")).not.toContain("moved the store");
      await cluster.restart("c1", "coordinator");
    }
    await expectCopies(cluster, "c3", ["c1", "c2", "c3"]);
    await expectHistory(cluster, "c3", before);
    expect(existsSync(cluster.at("c1", "state/identity/saved-store"))).toBe(false);
    await cluster.expectAlive("at-a", "vm-a");
    await endDrain(cluster, "c2", "at-a");
  });

  // The test before interrupts the move, too.
  if (isFull)
    it("move a store of 26 MiB although nats-server crashes when it closes (C2)", async () => {
      await using cluster = await TypedCluster.create({ name: "baton-t-grown", controlHosts: 3 });
      await beginCluster(cluster);
      const [program, ...prefix] = cluster.inside("c1");
      const script = [process.execPath, join(import.meta.dirname, "../../system/secure/history.script.ts")];
      const identity = cluster.at("c1", "state/identity/coordinator.json");
      const history = (mebibytes: number): Promise<string> =>
        runCommand(program, [...prefix, ...script, `${cluster.address("c1")}:4222`, `${mebibytes}`, identity]);
      const last = await history(26);
      for (const host of ["c2", "c3"]) await cluster.add("c1", host, "control");
      await logged(cluster, "c1", "moving the store");
      await cluster.kill("c1", "nats");
      await logged(cluster, "c1", "moved the store");
      expect(cluster.log("c1", "coordinator")).not.toContain("could not move the store");
      await expectCopies(cluster, "c3", ["c1", "c2", "c3"]);
      expect(await history(0)).toBe(last);
      await cluster.expectAlive("at-a", "vm-a");
    });

  it("leave the store on one server if a new host dies during the move, and move it when another has joined", async () => {
    await using cluster = await TypedCluster.create({ name: "baton-t-grown", controlHosts: 4 });
    await beginCluster(cluster);
    await remap(cluster, "c1", "vm-b");
    const before = await storedAt(cluster, "c1");
    for (const host of ["c2", "c3"]) await cluster.add("c1", host, "control");
    await logged(cluster, "c1", "moving the store");
    await cluster.destroy("c3");
    await logged(cluster, "c1", "could not move the store to the cluster");
    await expectCopies(cluster, "c1", []);
    await expectHistory(cluster, "c1", before);
    await cluster.eventually("c2", ["nodes", "remove", "c3"]);
    await cluster.add("c1", "c4", "control");
    await expectCopies(cluster, "c4", ["c1", "c2", "c4"]);
    await expectHistory(cluster, "c4", before);
    await cluster.expectAlive("at-a", "vm-a");
  });

  it("replace a dead host, refuse it when it returns, and shrink to one (C3, C4)", async () => {
    await using cluster = await TypedCluster.create({ name: "baton-t-grown", controlHosts: 4 });
    await beginCluster(cluster);
    await remap(cluster, "c1", "vm-b");
    const before = await storedAt(cluster, "c1");
    for (const host of ["c2", "c3"]) await cluster.add("c1", host, "control");
    await expectCopies(cluster, "c3", ["c1", "c2", "c3"]);

    await cluster.powerOff("c2");
    await cluster.add("c3", "c4", "control");
    expect((await cluster.run("c3", ["nodes", "remove", "c1"])).stderr).toContain("start or remove c2 first");
    await cluster.eventually("c3", ["nodes", "remove", "c2"]);
    await expectCopies(cluster, "c4", ["c1", "c3", "c4"]);

    await cluster.powerOn("c2");
    for (const service of services) await cluster.restart("c2", service);
    const isClosed = () => !readFileSync(cluster.at("c2", "nats-users.conf"), "utf8").includes("vm-a");
    await expect.poll(isClosed, { timeout: waitMs }).toBe(true);
    expect(await streamsAt(cluster, "c2")).toEqual({});
    for (const service of services) await cluster.stop("c2", service);
    await cluster.add("c3", "c2", "control");

    await cluster.eventually("c1", ["nodes", "remove", "c1"]);
    await expectCopies(cluster, "c4", ["c2_2", "c3", "c4"]);
    await cluster.restart("c1", "nats");
    await untilUncalled(cluster, "c1");
    await cluster.powerOff("c1");
    await cluster.eventually("c4", ["nodes", "remove", "c2"]);
    await expectCopies(cluster, "c3", []);
    await cluster.eventually("c4", ["nodes", "remove", "c3"]);
    await expectCopies(cluster, "c4", []);
    await expectHistory(cluster, "c4", before);
    await cluster.expectAlive("at-a", "vm-a");
    await endDrain(cluster, "c4", "at-a");
    await remap(cluster, "c4", "vm-a");
  });
});
