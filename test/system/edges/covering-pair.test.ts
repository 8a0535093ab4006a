/** One holder on a LAN of two machines. test/soak/floating/covering-pair.test.ts has every fault of either machine. */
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
    ["10.77.0.102", /is in use: the machine [\da-f:]{17} answers/],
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
    await expect.poll(() => pair.status(), patiently).toMatch(/degraded.*has two holders.*clients lose 10.77.0.100/);
    await pair.exec("vm-b", "ip", "address", "del", `${address}/32`, "dev", "eth0");
  });

  it("survive the death of the only control host as keepalived does, and its return (W6, W7, W10, X8)", async () => {
    await pair.guard();
    await pair.connect();
    const { baton, keepalived } = await pair.outagesMs("vm-a", "killed");
    // The margin of the comparison run, for a busy machine. The soak has less.
    for (const client of ["connecting", "sending", "udp"] as const)
      expect(baton[client], client).toBeLessThan(keepalived[client] + 4_000);
    await cluster.client.open({ group: "meanwhile", kind: "push", to: address, count: 20, intervalMs: 50 });
    using _questions = pair.provoke();
    await pair.mend("vm-a", "killed");
    const lost = [{ target: "vm-b", outcome: "source-lost" }];
    await expect.poll(() => cluster.eventually("vm-a", ["remaps"]), patiently).toMatchObject(lost);
    await cluster.expectAlive("meanwhile", "vm-b");
    expect(await pair.has("vm-a")).toBe(false);
  });
});
