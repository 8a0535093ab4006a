/** From one control host to three and the loss of the first, with the commands of docs/setup/high-availability.md. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { tryCommand } from "../../../services/lab/command.ts";
import { newNatsServer } from "../../support/nats-server.ts";
import { hasVariants } from "../../support/variants.ts";
import {
  address,
  beginCluster,
  endDrain,
  expectCopies,
  expectHistory,
  remap,
  type Stream,
  storedAt,
  streamNames,
} from "../secure/grown-cluster.ts";
import { TypedCluster, waitMs } from "../secure/typed-cluster.ts";

describe.skipIf(!newNatsServer)("a cluster that grows to three control hosts", { timeout: 600_000 }, () => {
  let cluster: TypedCluster;
  let before: Record<string, Stream>;

  beforeAll(async () => {
    cluster = await TypedCluster.create({ name: "baton-t-control", controlHosts: 3, instances: 3 });
    await beginCluster(cluster);
    await remap(cluster, "c1", "vm-b");
    await cluster.connect("at-b", address);
    before = await storedAt(cluster, "c1");
  }, 600_000);

  afterAll(async () => await cluster[Symbol.asyncDispose]());

  it("does not remove its only control host, or a node of another role", async () => {
    expect(await cluster.run("c1", ["nodes", "remove", "c1"])).toMatchObject({
      code: 3,
      stderr: expect.stringContaining("c1 is the only control host"),
    });
    expect(await cluster.run("c1", ["nodes", "remove", "gw1"])).toMatchObject({
      code: 3,
      stderr: expect.stringContaining("baton nodes revoke gw1"),
    });
  });

  it("says how to get a newer nats-server, and keeps the token for the next try", async () => {
    const { command } = await cluster.done<{ command: string }>("c1", ["nodes", "add", "c2", "--role", "control"]);
    const old = join(cluster.directory, "old-nats-server");
    writeFileSync(old, "#!/bin/sh\necho 'nats-server: v2.9.10'\n", { mode: 0o755 });
    const args = [...command.split(" ").slice(1), "--directory", cluster.at("c2")];
    expect(await cluster.run("c2", args, { env: { BATON_NATS_SERVER: old } })).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(
        /needs nats-server 2\.11\.5 or newer, and this host has 2\.9\.10\n.*get-nats-server/,
      ),
    });
    await cluster.join("c2", command);
    await cluster.eventually("c2", ["addresses"]);
  });

  it("does not revoke a control host, which would keep its routes", async () => {
    for (const name of ["c2", "c2-coordinator"])
      expect(await cluster.run("c1", ["nodes", "revoke", name])).toMatchObject({
        code: 3,
        stderr: expect.stringContaining("baton nodes remove c2"),
      });
  });

  it("gives every stream and bucket three copies with the third host, during a drain (C1, C2)", async () => {
    await cluster.add("c2", "c3", "control");
    await expectCopies(cluster, "c3", ["c1", "c2", "c3"]);
    expect(await cluster.done("c3", ["nodes", "retry"])).toEqual({ storeHosts: ["c1", "c2", "c3"] });
    await expectHistory(cluster, "c3", before);
    await cluster.expectAlive("at-a", "vm-a");
    await cluster.expectAlive("at-b", "vm-b");
    expect(await cluster.eventually("c3", ["remaps", "--open"])).toMatchObject([{ phase: "draining" }]);
  });

  if (hasVariants)
    it("gives streams and buckets that have one copy three again, with their messages (C1)", async () => {
      const [program, ...prefix] = cluster.inside("c3");
      const script = [process.execPath, join(import.meta.dirname, "../secure/one-copy.script.ts")];
      const args = [
        cluster.at("c3", "state/identity/coordinator.json"),
        `${cluster.address("c3")}:4222`,
        ...streamNames,
      ];
      expect(await tryCommand(program, [...prefix, ...script, ...args], { timeoutMs: waitMs })).toMatchObject({
        stdout: "1\n".repeat(streamNames.length),
      });
      await expectCopies(cluster, "c3", ["c1", "c2", "c3"]);
      await expectHistory(cluster, "c3", before);
    });

  it("opens a route only for a control host's own certificate (C3)", async () => {
    const greet = async (certificate: string, key: string): Promise<string> => {
      const [program, ...prefix] = cluster.inside("c3");
      const script = [process.execPath, join(import.meta.dirname, "../secure/route.script.ts")];
      const files = [cluster.at("c3", certificate), cluster.at("c3", key)];
      return (await tryCommand(program, [...prefix, ...script, cluster.address("c2"), ...files])).stdout.trim();
    };
    expect(await greet("nats-route.pem", "nats-route.key")).toBe("greeted");
    expect(await greet("nats.pem", "nats.key")).toBe("refused");
  });

  it("moves an address, revokes a person and lets a host join after the first host is destroyed", async () => {
    const person = join(cluster.directory, "alice.json");
    const added = await cluster.done("c1", ["users", "add", "alice", "--role", "view"]);
    writeFileSync(person, JSON.stringify(added), { mode: 0o600 });
    const asAlice = { env: { BATON_IDENTITY: person } };
    await cluster.destroy("c1");

    await cluster.eventually("vm-c", ["addresses"], asAlice);
    await cluster.expectAlive("at-a", "vm-a");
    await endDrain(cluster, "c2", "at-a");
    await cluster.add("c3", "vm-c", "agent");
    await remap(cluster, "c2", "vm-c");
    await cluster.connect("at-c", address);
    await cluster.eventually("c2", ["users", "revoke", "alice"]);
    const asked = async () => (await cluster.run("vm-c", ["addresses"], asAlice)).stderr;
    await expect.poll(asked, { timeout: waitMs }).toContain("the certificate of alice is revoked");
    await cluster.expectAlive("at-b", "vm-b");
    await cluster.expectAlive("at-c", "vm-c");
  });

  it("removes the dead host, and keeps the store on one of the other two", async () => {
    const removed = await cluster.done("c3", ["nodes", "remove", "c1"]);
    expect(removed).toEqual({ removed: "c1", controlHosts: ["c2", "c3"] });
    await expectCopies(cluster, "c2", []);
    await expectHistory(cluster, "c2", before);
    expect(await cluster.eventually("c3", ["nodes"])).toEqual(
      expect.arrayContaining(
        ["c1-coordinator", "c1-tracker"].map((name) => expect.objectContaining({ name, revoked: true })),
      ),
    );
    await cluster.expectAlive("at-b", "vm-b");
    await endDrain(cluster, "c3", "at-b");
    await cluster.expectAlive("at-c", "vm-c");
  });
});
