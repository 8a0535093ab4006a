/** One holder on a LAN of two machines. test/soak/floating/alone/covering-pair.test.ts has every fault of either machine. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { TypedCluster } from "../secure/typed-cluster.ts";
import { address, CoveringPair, patiently } from "./covering-pair.ts";

let cluster: TypedCluster;
let pair: CoveringPair;

beforeAll(async () => {
  cluster = await TypedCluster.create({ name: "baton-t-cover", controlHosts: 0, edge: "lan" });
  pair = new CoveringPair(cluster);
  await pair.start();
}, 300_000);
afterAll(() => cluster?.[Symbol.asyncDispose]());

describe("two machines on a LAN", { timeout: 300_000 }, () => {
  it.each([
    ["10.77.0.102", /is in use: the host [\da-f:]{17} answers/],
    ["10.77.0.1", /is the router of vm-a/],
  ])("refuse to add %s, which another machine has (X8)", async (used, cause) => {
    await pair.exec("vm-b", "ip", "address", "replace", "10.77.0.102/32", "dev", "eth0");
    const added = await cluster.run("vm-a", ["addresses", "add", used, "--instance", "vm-a", "--edge", "lan"]);
    expect(added).toMatchObject({ code: 3, stderr: expect.stringMatching(cause) });
  });

  it("warn that a failover behind BGP would not survive the control host", async () => {
    await cluster.done("vm-a", ["addresses", "add", "203.0.113.10", "--instance", "vm-a", "--edge", "routed"]);
    await cluster.eventually("vm-a", ["addresses", "set", "203.0.113.10", "--standby", "vm-b"]);
    expect(cluster.log("vm-a", "commands")).toContain("warning: if vm-a dies while it holds 203.0.113.10");
    await cluster.done("vm-a", ["addresses", "rm", "203.0.113.10"]);
  });

  it("report a second holder, and an address that would die with the control host (X9)", async () => {
    await pair.exec("vm-b", "ip", "address", "add", `${address}/32`, "dev", "eth0");
    await expect.poll(() => pair.status(), patiently).toMatch(/has two holders.*is degraded.*clients lose 10.77.0.100/);
    await pair.exec("vm-b", "ip", "address", "del", `${address}/32`, "dev", "eth0");
  });

  it("survive the death of the only control host as keepalived does, and its return (W6, W7, W10, X8)", async () => {
    await pair.guard();
    await pair.connect();
    // Fails unless each kind of client recovers while vm-a is dead. The soak compares the times with keepalived's.
    await pair.outagesMs("vm-a", "killed");
    await cluster.client.open({ group: "meanwhile", kind: "push", to: address, count: 20, intervalMs: 50 });
    using _questions = pair.provoke();
    await pair.mend("vm-a", "killed");
    const lost = [{ target: "vm-b", outcome: "source-lost" }];
    await expect.poll(() => cluster.eventually("vm-a", ["remaps"]), patiently).toMatchObject(lost);
    await cluster.expectAlive("meanwhile", "vm-b");
    expect(await pair.has("vm-a")).toBe(false);
  });

  it("break nothing when the holder's agent stops, or when that holder returns after a takeover (W12)", async () => {
    await pair.settled("vm-b");
    await cluster.stop("vm-b", "agent");
    using _questions = pair.provoke();
    await cluster.expectAlive("meanwhile", "vm-b");
    await cluster.client.close("meanwhile");
    await pair.fail("vm-b", "unplugged");
    await pair.adopted("vm-a");
    await pair.mend("vm-b", "unplugged");
    await expect
      .poll(() => pair.exec("vm-b", "nft", "list set arp baton_claims outranked"), patiently)
      .toContain(address);
    const group = await pair.connect();
    await cluster.expectAlive(group, "vm-a");
    await cluster.restart("vm-b", "agent");
    await expect.poll(() => pair.has("vm-b"), patiently).toBe(false);
    await cluster.expectAlive(group, "vm-a");
    await cluster.client.close(group);
  });

  it("retire an instance with one command, but not while it has connections (W13, W14, W19)", async () => {
    // A UDP flow of an earlier test would hold a drain for two minutes.
    const brief = ["--linger", "200ms", "--udp-idle", "1s"];
    const remap = (to: string, phase: string) =>
      cluster.eventually("vm-a", ["remap", address, "--to", to, ...brief, "--yes", "--wait", phase]);
    await remap("vm-b", "completed");
    const old = await pair.connect();
    await remap("vm-a", "draining");
    const refused = { code: 3, stderr: expect.stringMatching(/still drains its connections.*baton drain vm-b/s) };
    expect(await cluster.run("vm-a", ["nodes", "remove", "vm-b"])).toMatchObject(refused);
    await cluster.expectAlive(old, "vm-b");
    await cluster.client.close(old);
    await pair.settled("vm-a");

    expect(await cluster.done("vm-a", ["nodes", "remove", "vm-b"])).toEqual({
      removed: "vm-b",
      withoutStandby: [address],
    });
    expect(await cluster.done("vm-a", ["instances"])).toMatchObject([{ name: "vm-a" }]);
    await expect.poll(() => pair.status(), patiently).toMatch(/its last one was removed.*--no-standby.*is degraded/);
    await cluster.done("vm-a", ["addresses", "set", address, "--no-standby"]);
    await expect.poll(() => pair.status(), patiently).toContain("is healthy");
    expect(await cluster.run("vm-a", ["nodes", "remove", "vm-b"])).toMatchObject({
      code: 3,
      stderr: expect.stringContaining("vm-b has been removed already"),
    });
    const atRetired = () => cluster.run("vm-b", ["status"], { env: { BATON_DIRECTORY: cluster.at("vm-b") } });
    await expect
      .poll(atRetired, patiently)
      .toMatchObject({ code: 3, stderr: expect.stringMatching(/is revoked.*baton nodes add/s) });
    const take = async () =>
      (await cluster.run("vm-b", ["addresses", "take", address, "--directory", cluster.at("vm-b")])).stderr;
    await expect.poll(take, { ...patiently, interval: 2_000 }).toContain("this host is revoked");
    await pair.fail("vm-a", "killed");
    await cluster.restart("vm-b", "agent");
    await expect.poll(take, patiently).toContain("this host is revoked");
    expect(await pair.has("vm-b")).toBe(false);
  });
});
