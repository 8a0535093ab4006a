/** Secure clusters, made by the documented commands, whose control hosts lose writes or come back from an old backup. */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { newNatsServer } from "../../support/nats-server.ts";
import { Disk, hasLoopDevices, removeSyncSetting } from "../../system/power/disk.ts";
import {
  address,
  beginCluster,
  endDrain,
  expectCopies,
  remap,
  streamNames,
} from "../../system/secure/grown-cluster.ts";
import { backUp, restore } from "../../system/secure/restoring.ts";
import { TypedCluster, waitMs } from "../../system/secure/typed-cluster.ts";

const name = "baton-t-writes";
const soon = { timeout: waitMs, interval: 500 };

/** Returns a function that types a command as this person, on the client's behalf. */
async function addPerson(cluster: TypedCluster, person: string) {
  const file = cluster.at(`${person}.json`);
  writeFileSync(file, JSON.stringify(await cluster.eventually("c1", ["users", "add", person])), { mode: 0o600 });
  return (...args: readonly string[]) => cluster.run("vm-a", args, { env: { BATON_IDENTITY: file } });
}

function trustOf(cluster: TypedCluster, host: string, role: string): { revoked: string[] } {
  return JSON.parse(readFileSync(cluster.at(host, `state/identity/${role}.json`), "utf8")).trust;
}

async function expectHolder(cluster: TypedCluster, instance: string): Promise<void> {
  const listed = () => cluster.eventually("c1", ["addresses"]);
  await expect
    .poll(listed, soon)
    .toMatchObject([{ address, instance }])
    .catch((error: unknown) => {
      throw new Error(cluster.logEnds(), { cause: error });
    });
}

describe("a secure cluster", { timeout: 1_200_000 }, () => {
  it("keeps all that happened since an old backup: remaps, an open drain, a new member and a revocation (F12, F14)", async () => {
    await using cluster = await TypedCluster.create({ name, instances: 3 });
    await beginCluster(cluster);
    const alice = await addPerson(cluster, "alice");
    const file = await backUp(cluster, "c1");

    await cluster.add("c1", "vm-c", "agent");
    await remap(cluster, "c1", "vm-b");
    await endDrain(cluster, "c1", "at-a");
    await cluster.restart("c1", "coordinator");
    await remap(cluster, "c1", "vm-c");
    await cluster.connect("at-c", address);
    await remap(cluster, "c1", "vm-b");
    await cluster.connect("at-b", address);
    const bob = await addPerson(cluster, "bob");
    await cluster.done("c1", ["users", "revoke", "alice"]);
    await expect.poll(() => trustOf(cluster, "gw1", "gateway").revoked, soon).toHaveLength(1);
    const [serial = ""] = trustOf(cluster, "gw1", "gateway").revoked;

    await cluster.replace("c1");
    await restore(cluster, "c1", file);
    const isRefused = new Set<boolean>();
    const hasAdopted = (): boolean => {
      isRefused.add(trustOf(cluster, "gw1", "gateway").revoked.includes(serial));
      return cluster.log("c1", "coordinator").includes("adopted them from a member");
    };
    await expect.poll(hasAdopted, { ...soon, interval: 20 }).toBe(true);
    await expectHolder(cluster, "vm-b");
    await expect
      .poll(async () => (await alice("addresses")).stderr, soon)
      .toContain("the certificate of alice is revoked");
    expect([...isRefused, trustOf(cluster, "gw1", "gateway").revoked.includes(serial)]).toEqual([true, true]);
    expect(await bob("addresses")).toMatchObject({ code: 0 });
    await cluster.expectAlive("at-c", "vm-c");
    await cluster.expectAlive("at-b", "vm-b");
    // Both need the flow events of vm-c, and so its key for NATS.
    await endDrain(cluster, "c1", "at-c");
    await remap(cluster, "c1", "vm-c");
    await cluster.expectAlive("at-b", "vm-b");
    await cluster.done("c1", ["users", "revoke", "bob"]);
  });

  it.skipIf(!newNatsServer || !hasLoopDevices)(
    "keeps a remap and a revocation when its three control hosts lose their power, and NATS has not flushed (F12, A4)",
    async () => {
      const hosts = ["c1", "c2", "c3"];
      await using cluster = await TypedCluster.create({ name, controlHosts: hosts.length });
      await using cleanUp = new AsyncDisposableStack();
      const boot = async (): Promise<void> => {
        for (const host of hosts) await cluster.powerOn(host);
        for (const host of hosts)
          for (const service of ["nats", "tracker", "coordinator"]) await cluster.restart(host, service);
      };
      const disks: Disk[] = [];
      for (const host of hosts) {
        mkdirSync(cluster.at(host));
        disks.push(cleanUp.use(await Disk.under(cluster.at(host), cluster.at(`${host}.disk`))));
      }
      await beginCluster(cluster);
      for (const host of hosts.slice(1)) await cluster.add("c1", host, "control");
      // These disks are too small for the connection events. All else must work.
      const withoutEvents = streamNames.filter((stream) => stream !== "BATON_CONNECTIONS");
      await expectCopies(cluster, "c3", hosts, withoutEvents);
      for (const host of hosts) await cluster.powerOff(host);
      for (const host of hosts) removeSyncSetting(cluster.at(host, "nats.conf"));
      await boot();
      await expectCopies(cluster, "c3", hosts, withoutEvents);
      const status = async () => (await cluster.run("c3", ["status", "--json"])).stdout;
      await expect.poll(status, soon).toContain("c1: NATS has no room for BATON_CONNECTIONS");
      const alice = await addPerson(cluster, "alice");
      for (const disk of disks) await disk.sync();

      await cluster.eventually("c1", ["users", "revoke", "alice"]);
      await remap(cluster, "c1", "vm-b");
      await Promise.all(hosts.map((host) => cluster.powerOff(host)));
      await Promise.all(disks.map((disk) => disk.losePower()));
      await cluster.connect("at-b", address);
      await boot();

      await expectHolder(cluster, "vm-b");
      expect(hosts.map((host) => cluster.log(host, "coordinator")).join()).toContain("the store has lost writes");
      expect((await alice("addresses")).stderr).toContain("the certificate of alice is revoked");
      await cluster.expectAlive("at-a", "vm-a");
      await endDrain(cluster, "c1", "at-a");
      await remap(cluster, "c2", "vm-a");
      await cluster.expectAlive("at-b", "vm-b");
    },
  );
});
