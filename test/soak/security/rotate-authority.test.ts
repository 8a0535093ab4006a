/** A secure cluster of version 0.2.0 is repaired, upgraded, and gets new authorities while it works (SPEC A10). */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { generationOf, generationsIn } from "../../../src/cluster/authority/trusted-authorities.ts";
import { type Checkout, unpackCheckout } from "../../support/checkout.ts";
import { killed } from "../../support/killed.ts";
import { goProgram, Person, pythonProgram } from "../../system/secure/standard-clients.ts";
import { TypedCluster, waitMs } from "../../system/secure/typed-cluster.ts";

const address = "203.0.113.10";
const patiently = { timeout: 3 * waitMs, interval: 1_000 };
const services = [
  ["c1", "coordinator"],
  ["c1", "tracker"],
  ["c2", "coordinator"],
  ["gw1", "gateway"],
  ["vm-a", "agent"],
  ["vm-b", "agent"],
] as const;

interface Progress {
  readonly generation: number;
  readonly phase: string;
  readonly awaited: readonly { readonly name: string }[];
}

describe("the authority of a cluster that version 0.2.0 has created", { timeout: 8 * waitMs }, () => {
  let released: Checkout;
  let cluster: TypedCluster;
  let [alice, service, john]: Person[] = [];
  let programs: (readonly string[])[];
  let endpoints: string;

  const rotate = (...args: string[]) => cluster.run("c1", ["nodes", "rotate-authority", ...args]);
  const progress = () => cluster.eventually<Progress>("c2", ["nodes", "rotate-authority", "--status"]);
  const awaited = async () => (await progress()).awaited.map(({ name }) => name).toSorted();
  const identityOf = (host: string, name: string) =>
    JSON.parse(readFileSync(cluster.at(host, "state/identity", `${name}.json`), "utf8"));
  const remap = (to: string) =>
    cluster.eventually<{ id: string }>("c1", ["remap", address, "--to", to, "--yes", "--wait", "draining"]);
  /** How often each node has connected to a leader. */
  const connections = (): number[] => {
    const lines = ["c1", "c2"].flatMap((host) => cluster.log(host, "coordinator").match(/.*"node connected".*/g) ?? []);
    return ["gw1", "vm-a", "vm-b", "vm-c"].map((name) => lines.filter((line) => line.includes(`"${name}"`)).length);
  };

  async function expectStandardClients(person: Person | undefined, id: string): Promise<void> {
    for (const program of programs)
      expect(await person?.run([...program, id], { BATON_ENDPOINT: endpoints })).toMatchObject({
        code: 0,
        stdout: expect.stringContaining("REMAP_PHASE_"),
      });
    expect(await person?.acceptsNats(cluster.address("c1"))).toBe(true);
    for (const endpoint of [...endpoints.split(","), `${cluster.address("c1")}:7410`])
      expect(await person?.acceptsServer(endpoint), endpoint).toBe(true);
  }

  beforeAll(async () => {
    released = await unpackCheckout("dc4d7ca");
    const options = { name: "baton-t-rotate", controlHosts: 2, instances: 3, checkout: released.root };
    cluster = await TypedCluster.create(options);
    programs = [await pythonProgram(join(cluster.directory, "python")), await goProgram(join(cluster.directory, "go"))];
    endpoints = ["c1", "c2"].map((host) => `${cluster.address(host)}:7400`).join();
    await cluster.init("c1");
    for (const [host, role] of services) if (host !== "c1") await cluster.add("c1", host, role);
    await cluster.eventually("c1", ["addresses", "add", address, "--instance", "vm-a"]);
    await cluster.connect("first", address);
  }, 10 * waitMs);

  afterAll(async () => {
    await cluster?.[Symbol.asyncDispose]();
    released?.[Symbol.dispose]();
  });

  it("starts NATS again after the name john.d. has stopped it, and keeps that person", async () => {
    const add = async (name: string) => new Person(cluster, "gw1", await cluster.done("c1", ["users", "add", name]));
    [alice, service, john] = [await add("alice"), await add("service"), await add("john.d.")];
    await cluster.restart("c1", "nats");
    await expect.poll(() => cluster.isRunning("c1", "nats"), patiently).toBe(false);
    cluster.defaults = {};
    await cluster.restart("c1", "coordinator");
    await expect.poll(() => readFileSync(cluster.at("c1", "nats-users.conf"), "utf8"), patiently).toContain("john.d~");
    await cluster.restart("c1", "nats");
    await cluster.eventually("c1", ["addresses"]);
    expect(await john.baton("addresses")).toMatchObject({ code: 0 });
    expect(await cluster.run("c1", ["users", "revoke", "john.d."])).toMatchObject({ code: 0, stderr: "" });
    await expect.poll(async () => (await john?.baton("users"))?.code, patiently).toBe(3);
  });

  it("is accepted by strict clients after the upgrade alone", async () => {
    for (const [host, role] of services.slice(1, -1)) await cluster.restart(host, role);
    const { id } = await remap("vm-b");
    expect(await alice?.baton("users", "export", alice.keys)).toMatchObject({ code: 0 });
    for (const endpoint of [...endpoints.split(","), `${cluster.address("c1")}:7410`])
      await expect.poll(() => alice?.acceptsServer(endpoint), patiently).toBe(true);
    await expectStandardClients(alice, id);
  });

  it("is replaced without a failed call, once a node of 0.2.0 and a person have followed (A10)", async () => {
    const [program, ...prefix] = cluster.inside("gw1");
    const script = join(import.meta.dirname, "../../system/secure/calls.script.ts");
    const caller = spawn(program, [...prefix, process.execPath, script, endpoints, service?.identity ?? ""]);
    await using _caller = { [Symbol.asyncDispose]: () => killed(caller) };
    const [summary, failures] = [text(caller.stdout), text(caller.stderr)];
    const stale = new Person(cluster, "gw1", {
      ...JSON.parse(readFileSync(alice?.identity ?? "", "utf8")),
      name: "stale",
    });
    copyFileSync(alice?.identity ?? "", stale.identity);

    const blocked = await rotate("--prepare");
    expect(blocked).toMatchObject({ code: 1, stderr: expect.stringContaining("It waits for the agent vm-b\n") });
    expect((await cluster.run("c1", ["doctor", "--config", cluster.at("c1")])).stdout).toContain("the agent vm-b");
    await cluster.restart("vm-b", "agent");
    await expect.poll(awaited, patiently).toEqual(["alice"]);
    expect((await alice?.baton("addresses"))?.code).toBe(0);
    expect((await alice?.baton("users", "export", alice.keys))?.code).toBe(0);
    expect(await rotate("--prepare")).toMatchObject({ code: 0, stdout: expect.stringContaining("Both CAs") });
    await cluster.connect("during", address);
    await cluster.add("c2", "vm-c", "agent");
    const { id } = await remap("vm-c");
    await expectStandardClients(alice, id);
    caller.stdin.write(`${address} vm-a\n`);
    const before = connections();
    expect(await rotate(), cluster.logEnds()).toMatchObject({ code: 0, stdout: expect.stringContaining("has ended") });

    for (const [host, name] of [...services, ["vm-c", "agent"]] as const) {
      await expect.poll(() => generationsIn(identityOf(host, name).authority).oldest, patiently).toBe(2);
      expect(generationOf(identityOf(host, name).certificate)).toBe(2);
    }
    for (const host of ["c1", "c2"]) expect(generationOf(identityOf(host, "authority").certificate)).toBe(2);
    await expectStandardClients(alice, id);
    expect((await stale.baton("users")).stderr).toContain("has missed a rotation of the CA");
    await expect.poll(() => connections().every((count, index) => count > (before[index] ?? 0)), patiently).toBe(true);
    caller.stdin.end();
    await once(caller, "exit");
    expect(
      await failures,
      [...cluster.logs().values()]
        .join("")
        .match(/.*"level":"error".*/g)
        ?.join("\n"),
    ).toBe("");
    expect(JSON.parse(await summary).calls).toBeGreaterThan(100);
    await cluster.expectAlive("first", "vm-a");
    await cluster.expectAlive("during", "vm-b");
  });

  it("works on after a restart of NATS, and a new tracker takes the flow events from before", async () => {
    await cluster.stop("c1", "tracker");
    rmSync(cluster.at("c1", "state/tracker"), { recursive: true });
    await cluster.restart("c1", "nats");
    await cluster.restart("c1", "tracker");
    await cluster.connect("after", address);
    await remap("vm-a");
    await cluster.expectAlive("after", "vm-c");
    await cluster.expectAlive("during", "vm-b");
    for (const [name, log] of cluster.logs()) expect(log, name).not.toContain("has no certificate of this cluster");
  });

  it("lets its members go back to version 0.2.0, and forward again", async () => {
    const some = [...services.slice(0, 2), ["vm-a", "agent"]] as const;
    for (const [host, role] of some) await cluster.restart(host, role, { checkout: released.root });
    await cluster.eventually("c1", ["users", "add", "carol"], { checkout: released.root });
    await cluster.eventually("c1", ["cluster", "shards"]);
    for (const [host, role] of some) await cluster.restart(host, role);
    await cluster.expectAlive("first", "vm-a");
  });

  it("is replaced again with --force, which revokes a host that is off and withdraws a token", async () => {
    const { command } = await cluster.eventually<{ command: string }>("c1", ["nodes", "add", "vm-d"]);
    await cluster.powerOff("c2");
    const status = () => cluster.eventually<Progress>("c1", ["nodes", "rotate-authority", "--status"]);
    await cluster.eventually("c1", ["addresses"]);
    // It takes 40 s for each step, which is longer than a typed command may.
    cluster.start("c1", { toStart: ["baton nodes rotate-authority --force"] });
    await expect.poll(status, patiently).toMatchObject({ generation: 3, phase: "ended" });
    const { stdout } = await cluster.run("c1", ["nodes"]);
    expect(stdout.split("\n").filter((line) => line.includes("revoked"))).toEqual([expect.stringMatching(/^c2 /)]);
    expect((await cluster.run("c1", ["users"])).stdout).toMatch(/alice +view +revoked/);
    await cluster.replace("c2");
    const [, ...words] = command.split(" ");
    const late = await cluster.run("c2", [...words, "--directory", cluster.at("c2")]);
    expect(late.stderr).toContain("its CA was replaced");
    await cluster.add("c1", "c2", "coordinator");
    expect(await progress()).toMatchObject({ generation: 3, phase: "ended" });
    await cluster.expectAlive("first", "vm-a");
    await cluster.expectAlive("after", "vm-c");
  });
});
