/** Clients in other languages connect to a new secure cluster with their default checks. */
import { readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { parseDocument } from "yaml";
import { Person } from "../secure/standard-clients.ts";
import { TypedCluster, waitMs } from "../secure/typed-cluster.ts";
import { addWorkingCollector } from "../subscribers/added-collector.ts";

describe("standard clients of a secure cluster", { timeout: 3 * waitMs }, () => {
  let cluster: TypedCluster;
  let alice: Person;
  let c1: string;

  beforeAll(async () => {
    cluster = await TypedCluster.create({ name: "baton-t-standard", gateways: 1, instances: 1 });
    await cluster.init("c1");
    c1 = cluster.address("c1");
    alice = new Person(cluster, "gw1", await cluster.eventually("c1", ["users", "add", "alice"]));
  }, 3 * waitMs);

  afterAll(() => cluster?.[Symbol.asyncDispose]());

  async function reconfigure(host: string, service: string, path: readonly string[], value: unknown): Promise<void> {
    const file = cluster.at(host, `${service}.yaml`);
    const document = parseDocument(readFileSync(file, "utf8"));
    document.setIn(path, value);
    writeFileSync(file, document.toString());
    await cluster.restart(host, service);
  }

  it("get their files from a person's identity, which only that person can read", async () => {
    const { code, stdout } = await alice.baton("users", "export", alice.keys);
    expect({ code, stdout }).toMatchObject({ code: 0, stdout: expect.stringContaining("_INBOX.view.alice") });
    expect(readFileSync(join(alice.keys, "nats.nk"), "utf8")).toMatch(/^SU[A-Z2-7]{56}$/);
    for (const secret of ["key.pem", "nats.nk"]) expect(statSync(join(alice.keys, secret)).mode & 0o077).toBe(0);
    expect((await cluster.run("vm-a", ["users", "export", alice.keys])).stderr).toContain("you have no identity");
  });

  it("read events as a collector that one command adds, with the default inbox", async () => {
    const env = { BATON_IDENTITY: await addWorkingCollector(cluster, "logs") };
    expect((await cluster.run("gw1", ["addresses"], { env })).stderr).toContain("logs has the role collect");
  });

  it("accept coordinator, tracker and NATS under their names, and under no other", async () => {
    await expect.poll(() => alice.acceptsServer(`${c1}:7410`), { timeout: waitMs }).toBe(true);
    expect(await alice.acceptsServer(`${c1}:7400`)).toBe(true);
    expect(await alice.acceptsServer(`${c1}:7400`, "c1")).toBe(true);
    expect(await alice.acceptsServer(`${c1}:7400`, "baton.example.test")).toBe(false);
    expect(await alice.acceptsNats(c1)).toBe(true);
    expect(await alice.acceptsNats(c1, "baton.example.test")).toBe(false);
  });

  it("accept coordinator and NATS under a name that is configured later", async () => {
    await reconfigure("c1", "coordinator", ["authority", "names"], ["baton.example.test"]);
    await expect.poll(() => alice.acceptsServer(`${c1}:7400`, "baton.example.test"), { timeout: waitMs }).toBe(true);
    await expect.poll(() => alice.acceptsNats(c1, "baton.example.test"), { timeout: waitMs }).toBe(true);
    expect(await alice.acceptsNats(c1, "c1")).toBe(true);
  });

  it("accept a hosted tracker at its own address, and not as the coordinator that it advertises (A9)", async () => {
    await cluster.add("c1", "vm-a", "agent");
    const own = `${cluster.address("vm-a")}:7410`;
    await reconfigure("vm-a", "agent", ["hosting"], { enabled: true, listen: [own], advertise: `${c1}:7411` });
    await expect.poll(() => alice.acceptsServer(own), { timeout: waitMs, interval: 500 }).toBe(true);
    expect(await alice.acceptsServer(own, c1)).toBe(false);
    expect(await alice.acceptsServer(own, "vm-a")).toBe(false);
  });
});
