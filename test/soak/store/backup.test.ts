/** Backups of clusters and hosts that differ from the common case, which test/system/operations/backup.test.ts has. */
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, vi } from "vitest";
import { readArchive, unpack, writeArchive } from "../../../services/cli/backup/archive.ts";
import { runCommand } from "../../../services/lab/command.ts";
import { hostOf } from "../../../services/lab/lab.ts";
import { issue } from "../../../src/cluster/authority/certificate.ts";
import type { IdentityContent } from "../../../src/cluster/authority/identity.ts";
import { createKeyPair } from "../../../src/cluster/authority/key-pair.ts";
import { repositoryRoot } from "../../check/files.ts";
import { unpackCheckout } from "../../support/checkout.ts";
import { killed } from "../../support/killed.ts";
import { newNatsServer } from "../../support/nats-server.ts";
import { endDrain, expectCopies, expectHistory, remap, storedAt } from "../../system/secure/grown-cluster.ts";
import {
  backUp,
  expectWorking,
  publicAddress,
  type Restored,
  reconnect,
  restore,
  startSecure,
  untilConnected,
  untilTrusting,
} from "../../system/secure/restoring.ts";
import { TypedCluster, waitMs } from "../../system/secure/typed-cluster.ts";
import { isFull } from "../extent.ts";

const name = "baton-t-restore";
const dayMs = 86_400_000;
const members = ["gw1", "vm-a", "vm-b"];
const roleOf = (host: string): string => (host === "gw1" ? "gateway" : "agent");

/** As under "Generated files" in docs/setup/by-hand.md, with the host's directory in place of the system's. */
async function configure(cluster: TypedCluster, host: string, args: readonly string[], natsHost = "c1"): Promise<void> {
  const [service] = args;
  const { stdout } = await cluster.run(host, ["config", ...args]);
  const file = cluster.at(host, service === "nats" ? "nats.conf" : `${service}.yaml`);
  mkdirSync(cluster.at(host, "run"), { recursive: true });
  const text = stdout
    .replace("/var/lib/baton", cluster.at(host, "state"))
    .replace("/run/baton", cluster.at(host, "run"));
  writeFileSync(file, text.replace("10.77.0.41:4222", `${cluster.address(natsHost)}:4222`));
  cluster.start(host, { toStart: [`${service === "nats" ? "nats-server" : `baton ${service}`} --config ${file}`] });
}

const coordinator = ["coordinator", "--public", "203.0.113.0/24"];

async function startPlain(cluster: TypedCluster, natsHost = "c1"): Promise<void> {
  await runCommand("ip", [
    "-n",
    hostOf(cluster.lab, "gw1").namespace,
    "route",
    "add",
    "default",
    "via",
    "198.51.100.2",
  ]);
  await configure(cluster, natsHost, ["nats"]);
  for (const args of [["tracker"], coordinator]) await configure(cluster, "c1", args, natsHost);
  for (const host of members) await configure(cluster, host, [roleOf(host), "--control", "10.77.0.41"], natsHost);
  await cluster.eventually("c1", ["addresses", "add", publicAddress, "--instance", "vm-a"]);
  await cluster.connect("first", publicAddress);
}

/**
 * Makes the backup look 45 days old: all its certificates have expired, and it knows none of those that the members have
 * now. The bucket of the access records is left out, because a snapshot can't be edited.
 */
async function age(file: string, directory: string): Promise<void> {
  const signal = AbortSignal.timeout(waitMs);
  const archive = await readArchive(file, signal);
  const { streams: _streams, host, ...rest } = archive.manifest;
  const keys = JSON.parse(host.authority?.keys ?? "");
  const thenMs = Date.now() - 45 * dayMs;
  const records = Object.entries(host.authority?.records ?? {}).map(([key, text]) =>
    key.startsWith("certificate.")
      ? [
          `certificate.${randomBytes(16).toString("hex").toUpperCase()}`,
          JSON.stringify({ ...JSON.parse(text), atMs: thenMs, expiresAtMs: thenMs + 30 * dayMs }),
        ]
      : [key, text],
  );
  for (const service of host.services) {
    const old = JSON.parse(service.identity ?? "") as IdentityContent;
    const { key, publicKey } = createKeyPair();
    const { certificate } = await issue(keys, { subject: old, publicKey, nowMs: thenMs, lifetimeMs: 30 * dayMs });
    service.identity = JSON.stringify({ ...old, key, certificate });
  }
  const authority = { keys: JSON.stringify(keys), records: Object.fromEntries(records) };
  const snapshots = (await unpack(archive, directory, signal)).filter(({ saved }) => !/access/.test(saved.config.name));
  rmSync(file);
  await writeArchive(file, { ...rest, createdAtMs: thenMs, host: { ...host, authority }, snapshots }, signal);
}

describe("a restore", { timeout: 900_000 }, () => {
  it("at another address, repeated after SIGKILL, is found by members and people with one command", async () => {
    await using cluster = await TypedCluster.create({ name, controlHosts: 2, instances: 3 });
    await startSecure(cluster);
    const person = { env: { BATON_IDENTITY: join(cluster.directory, "alice.json") } };
    const identity = await cluster.done("c1", ["users", "add", "alice"]);
    writeFileSync(person.env.BATON_IDENTITY, JSON.stringify(identity), { mode: 0o600 });
    const file = await backUp(cluster, "c1");
    await cluster.destroy("c1");

    const [program, ...prefix] = cluster.inside("c2");
    const words = [join(repositoryRoot, "bin/baton"), "restore", file, "--directory", cluster.at("c2")];
    const interrupted = spawn(program, [...prefix, ...words], { stdio: "ignore" });
    const processes = () => runCommand("ip", ["netns", "pids", hostOf(cluster.lab, "c2").namespace]);
    const hasStore = () =>
      readdirSync(cluster.at("c2", "state"), { recursive: true }).some((path) => /jetstream/.test(`${path}`));
    await vi.waitFor(() => expect(hasStore()).toBe(true), { timeout: waitMs, interval: 5 });
    await killed(interrupted);
    expect(existsSync(cluster.at("c2", "coordinator.yaml"))).toBe(false);
    await expect.poll(processes, { timeout: waitMs }).toBe("");

    const restored = await restore(cluster, "c2", file);
    expect(restored.reconnect).toBe("baton reconnect 10.77.0.42");
    expect(readdirSync(cluster.at("c2", "state")).filter((entry) => entry.startsWith("restor"))).toEqual([]);
    const before = readFileSync(cluster.at("vm-a", "agent.yaml"), "utf8");
    expect(await cluster.run("vm-a", ["reconnect", "10.77.0.12", "--directory", cluster.at("vm-a")])).toMatchObject({
      code: 4,
    });
    expect(readFileSync(cluster.at("vm-a", "agent.yaml"), "utf8")).toBe(before);
    for (const host of members) await reconnect(cluster, host, restored);
    await cluster.done("vm-c", ["reconnect", "10.77.0.42", "--directory", cluster.at("vm-c")], person);
    expect(await cluster.eventually("vm-c", ["addresses"], person)).toMatchObject([{ instance: "vm-a" }]);
    await expectWorking(cluster, "c2");
  });

  it("on another instance leaves both agents running, also the saved host's, which drains (Y2)", async () => {
    await using cluster = await TypedCluster.create({ name, controlHosts: 0, instances: 2 });
    const { joins } = await cluster.init("vm-a", ["--agent", "--gateways", "gw1", "--agents", "vm-b"]);
    await Promise.all(joins.map((one) => cluster.join(one.name, one.command)));
    await cluster.eventually("vm-a", ["addresses", "add", publicAddress, "--instance", "vm-a"]);
    await cluster.connect("first", publicAddress);
    await remap(cluster, "vm-a", "vm-b");
    const file = await backUp(cluster, "vm-a");
    for (const service of ["coordinator", "tracker", "nats"]) await cluster.kill("vm-a", service);
    const restored = await restore(cluster, "vm-b", file);
    expect(restored.toStart).toHaveLength(3);
    for (const host of members) await reconnect(cluster, host, restored);
    expect(readFileSync(cluster.at("vm-a", "agent.yaml"), "utf8")).not.toContain(`${cluster.address("vm-a")}:`);
    await untilConnected(cluster, "vm-b", ["vm-a", "vm-b"]);
    await cluster.expectAlive("first", "vm-a");
    await endDrain(cluster, "vm-b", "first");
    expect(await cluster.done("vm-b", ["remaps"])).toMatchObject([{ outcome: "completed", flows: { lost: 0 } }]);
  });

  // The test before restores a first host that has another role, too.
  if (isFull)
    it("of a first host that is a gateway too lets the connections continue, also those of a later remap", async () => {
      await using cluster = await TypedCluster.create({ name, controlHosts: 0, instances: 3 });
      await startSecure(cluster, "gw1");
      await remap(cluster, "gw1", "vm-b");
      await cluster.connect("second", publicAddress);
      const file = await backUp(cluster, "gw1");
      await cluster.replace("gw1");
      expect((await restore(cluster, "gw1", file)).toStart).toHaveLength(4);
      await untilConnected(cluster, "gw1", ["vm-a", "vm-b"]);
      await cluster.expectAlive("first", "vm-a");
      await endDrain(cluster, "gw1", "first");
      expect(await cluster.done("gw1", ["remaps"])).toMatchObject([
        { outcome: "completed", flows: { lost: 0, cut: 0 } },
      ]);

      await remap(cluster, "gw1", "vm-a");
      await cluster.connect("third", publicAddress);
      await cluster.replace("gw1");
      await restore(cluster, "gw1", file);
      await untilConnected(cluster, "gw1", ["vm-a", "vm-b"]);
      await cluster.expectAlive("second", "vm-b");
      await cluster.expectAlive("third", "vm-a");
      await endDrain(cluster, "gw1", "second");
      await expectWorking(cluster, "gw1", "third");
    });

  it("of a backup that is older than all its certificates admits the members with their present ones", async () => {
    await using cluster = await TypedCluster.create({ name, instances: 3 });
    await startSecure(cluster);
    await untilTrusting(cluster, members, []);
    const file = await backUp(cluster, "c1");
    await age(file, cluster.directory);
    await cluster.replace("c1");
    await restore(cluster, "c1", file);
    await expectWorking(cluster, "c1");
  });

  it.skipIf(!newNatsServer)("of three control hosts gives one, which grows to three again", async () => {
    await using cluster = await TypedCluster.create({ name, controlHosts: 3, instances: 3 });
    const hosts = ["c1", "c2", "c3"];
    await startSecure(cluster);
    for (const host of ["c2", "c3"]) await cluster.add("c1", host, "control");
    await expectCopies(cluster, "c1", hosts);
    await cluster.client.close("first");
    for (const to of ["vm-b", "vm-a"])
      await cluster.eventually("c2", ["remap", publicAddress, "--to", to, "--linger", "200ms", "--wait", "completed"]);
    await cluster.connect("second", publicAddress);
    const history = await storedAt(cluster, "c2");
    const file = await backUp(cluster, "c2");
    for (const host of ["c2", "c3"]) await cluster.replace(host);
    expect(await cluster.run("c3", ["restore", file, "--directory", cluster.at("c3")])).toMatchObject({
      code: 3,
      stderr: expect.stringContaining("answers at 10.77.0.41:7400"),
    });
    await cluster.replace("c1");

    expect(await restore(cluster, "c2", file)).toMatchObject({ reconnect: null });
    await expectCopies(cluster, "c2", []);
    await expectHistory(cluster, "c2", history);
    await expectWorking(cluster, "c2", "second");
    for (const host of ["c1", "c3"]) await cluster.add("c2", host, "control");
    await expectCopies(cluster, "c2", hosts);
    await remap(cluster, "c3", "vm-a");
    await cluster.expectAlive("later", "vm-b");
  });

  it("works without certificates, and gives a cluster that began without them its own account in NATS", async () => {
    await using cluster = await TypedCluster.create({ name, instances: 3 });
    await startPlain(cluster);
    const plain = await backUp(cluster, "c1");
    await cluster.replace("c1");
    await restore(cluster, "c1", plain);
    await untilConnected(cluster, "c1", ["vm-a", "vm-b"]);

    // "A running cluster" in docs/operations/security.md, with a restore in place of its steps 2 and 6.
    await cluster.done("c1", ["init", "--directory", cluster.at("c1")]);
    for (const service of ["coordinator", "tracker"]) await cluster.restart("c1", service);
    for (const host of members) {
      await cluster.stop(host, roleOf(host));
      await cluster.add("c1", host, roleOf(host));
    }
    for (const account of ["$G", "BATON"]) {
      if (account === "BATON") {
        await cluster.eventually("c1", ["nodes", "require-certificates"]);
        const isClosed = () => readFileSync(cluster.at("c1", "state/identity/coordinator.json"), "utf8");
        await expect.poll(isClosed, { timeout: waitMs }).toContain('"plainAccepted": false');
      }
      const file = await backUp(cluster, "c1");
      await cluster.replace("c1");
      await restore(cluster, "c1", file);
      expect(readdirSync(cluster.at("c1", "state/nats/jetstream", account, "streams"))).toContain("KV_baton");
      await untilConnected(cluster, "c1", ["vm-a", "vm-b"]);
    }
    await expectWorking(cluster, "c1");
  });

  it("fills a NATS server on another host only if that has lost its streams, or replaces it with --nats", async () => {
    await using cluster = await TypedCluster.create({ name, controlHosts: 2 });
    await startPlain(cluster, "c2");
    const file = await backUp(cluster, "c1");
    await cluster.replace("c1");
    expect((await restore(cluster, "c1", file)).notes).toEqual([expect.stringContaining("NATS still has KV_baton")]);
    for (const host of ["c1", "c2"]) await cluster.replace(host);
    await configure(cluster, "c2", ["nats"]);
    expect((await restore(cluster, "c1", file)).notes).toEqual([]);
    await untilConnected(cluster, "c1", ["vm-a", "vm-b"]);

    for (const host of ["c1", "c2"]) await cluster.replace(host);
    const args = ["restore", file, "--directory", cluster.at("c1")];
    expect(await cluster.run("c1", args)).toMatchObject({ code: 1, stderr: expect.stringContaining("add --nats") });
    const restored = await cluster.done<Restored>("c1", [...args, "--nats"]);
    cluster.start("c1", restored);
    for (const host of members) await reconnect(cluster, host, restored);
    await remap(cluster, "c1", "vm-b");
    await cluster.expectAlive("first", "vm-a");
  });

  it("brings back a history of 400 MiB, and neither command needs memory for it", async () => {
    await using cluster = await TypedCluster.create({ name });
    for (const args of [["nats"], coordinator]) await configure(cluster, "c1", args);
    const [program, ...prefix] = cluster.inside("c1");
    const script = [process.execPath, join(repositoryRoot, "test/system/secure/history.script.ts"), "10.77.0.41:4222"];
    const history = (mebibytes: number): Promise<string> =>
      vi.waitFor(() => runCommand(program, [...prefix, ...script, `${mebibytes}`]), { timeout: waitMs, interval: 500 });
    const hook = join(cluster.directory, "memory.cjs");
    writeFileSync(hook, 'process.on("exit", () => console.error(`peak`, process.resourceUsage().maxRSS));');
    const measured = { env: { NODE_OPTIONS: `--require ${hook}` } };
    const file = join(cluster.directory, "baton.backup");
    const peakMiB = async (command: string): Promise<number> => {
      const result = await cluster.run("c1", [command, file, "--directory", cluster.at("c1")], measured);
      expect(result).toMatchObject({ code: 0 });
      return Number(/peak (\d+)/.exec(result.stderr)?.[1]) / 1_024;
    };
    await history(1);
    const smallMiB = await peakMiB("backup");
    const last = await history(400);
    expect(await peakMiB("backup")).toBeLessThan(smallMiB + 150);
    expect(statSync(file).size).toBeGreaterThan(400 * 2 ** 20);
    await cluster.replace("c1");
    expect(await peakMiB("restore")).toBeLessThan(smallMiB + 150);
    cluster.start("c1", { toStart: [`${newNatsServer ?? "nats-server"} --config ${cluster.at("c1", "nats.conf")}`] });
    expect(await history(0)).toBe(last);
  });

  // test/soak/packages/upgrade-hosted.test.ts restores the last release.
  if (isFull)
    it("takes a cluster that version 0.2.0 has made and still runs", async () => {
      using released = await unpackCheckout("dc4d7ca");
      await using cluster = await TypedCluster.create({ name, instances: 3, checkout: released.root });
      await startSecure(cluster);
      cluster.defaults = {};
      const file = await backUp(cluster, "c1");
      await cluster.replace("c1");
      await restore(cluster, "c1", file);
      await expectWorking(cluster, "c1");
    });
});
