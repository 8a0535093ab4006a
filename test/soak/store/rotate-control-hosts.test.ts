/** An administrator replaces the authority of three control hosts from another machine, while hosts fail (SPEC A10). */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { newNatsServer } from "../../support/nats-server.ts";
import { beginCluster, expectCopies, remap } from "../../system/secure/grown-cluster.ts";
import { Person } from "../../system/secure/standard-clients.ts";
import { TypedCluster, waitMs } from "../../system/secure/typed-cluster.ts";

const hosts = ["c1", "c2", "c3"];
const patiently = { timeout: 3 * waitMs, interval: 1_000 };

describe.skipIf(!newNatsServer)("the authority of three control hosts", { timeout: 8 * waitMs }, () => {
  let cluster: TypedCluster;
  let admin: Person;

  beforeAll(async () => {
    cluster = await TypedCluster.create({ name: "baton-t-rotate3", controlHosts: 3 });
    await beginCluster(cluster);
    for (const host of ["c2", "c3"]) await cluster.add("c1", host, "control");
    admin = new Person(cluster, "gw1", await cluster.eventually("c1", ["users", "add", "ada", "--role", "administer"]));
  }, 8 * waitMs);

  afterAll(() => cluster?.[Symbol.asyncDispose]());

  it("waits for a host that is off, and ends after its return and a coordinator's crash (A10)", async () => {
    await expectCopies(cluster, "c1", hosts);
    await cluster.powerOff("c3");
    await cluster.eventually("c1", ["nodes", "add", "vm-c", "--valid", "1s"]);
    const { code, stderr } = await admin.baton("nodes", "rotate-authority");
    expect({ code, stderr }).toMatchObject({ code: 1, stderr: expect.stringContaining("the coordinator c3") });
    expect(stderr).not.toMatch(/ c1| c2|vm-|gw1/);
    await cluster.kill("c1", "coordinator");
    await cluster.restart("c1", "coordinator");
    await cluster.powerOn("c3");
    for (const service of ["nats", "coordinator", "tracker"]) await cluster.restart("c3", service);
    const status = () => cluster.eventually("c2", ["nodes", "rotate-authority", "--status"]);
    await expect.poll(status, patiently).toMatchObject({ phase: "renewing", awaited: [{ name: "ada" }] });
    expect(await admin.baton("nodes", "rotate-authority"), cluster.logEnds()).toMatchObject({ code: 0 });
    expect(await status()).toMatchObject({ generation: 2, phase: "ended" });
    await cluster.expectAlive("at-a", "vm-a");
  });

  it("has signed the certificates of all servers, with their addresses", async () => {
    expect(await admin.baton("users", "export", admin.keys)).toMatchObject({ code: 0 });
    for (const address of hosts.map((host) => cluster.address(host))) {
      expect(await admin.acceptsNats(address), address).toBe(true);
      for (const port of [7400, 7410]) expect(await admin.acceptsServer(`${address}:${port}`), address).toBe(true);
    }
  });

  it("lets the cluster move an address after the first host is destroyed", async () => {
    await cluster.destroy("c1");
    await remap(cluster, "c2", "vm-b");
    await cluster.expectAlive("at-a", "vm-a");
  });
});
