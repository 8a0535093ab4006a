/** Each of two machines is killed, unplugged and rebooted, as holder and as standby, beside keepalived. */
import { afterAll, afterEach, beforeAll, describe, expect, it } from "vitest";
import { address, CoveringPair, otherOf, patiently } from "../../../system/edges/covering-pair.ts";
import { TypedCluster } from "../../../system/secure/typed-cluster.ts";

let cluster: TypedCluster;
let pair: CoveringPair;

beforeAll(async () => {
  cluster = await TypedCluster.create({ name: "baton-t-turns", controlHosts: 0, edge: "lan" });
  pair = new CoveringPair(cluster);
  await pair.start();
  await pair.guard();
}, 300_000);
afterEach(({ task }) => void (task.result?.state === "fail" && process.stdout.write(cluster.logEnds())));
afterAll(() => cluster?.[Symbol.asyncDispose]());

const openPushed = (group: string) =>
  cluster.client.open({ group, kind: "push", to: address, count: 20, intervalMs: 100 });

const messagesOf = async (group: string) =>
  (await cluster.client.report({ group, records: true })).records.reduce((sum, { messages }) => sum + messages, 0);

/** The former holder's UDP flow would count for two minutes. Its connections must end by themselves, also those that were reset. */
async function cutUdpFlow(host: string): Promise<void> {
  await expect.poll(() => pair.exec(host, "ss", "-Htn", "state", "established", "src", address), patiently).toBe("");
  for (const { id, phase } of await cluster.eventually<{ id: string; phase: string }[]>("vm-a", ["remaps"]))
    if (phase === "draining") await cluster.run("vm-a", ["remaps", "cut", id, "--yes"]);
}

describe.each(["killed", "unplugged", "rebooted"] as const)("a machine that is %s", { timeout: 400_000 }, (fault) => {
  describe.each(["vm-a", "vm-b"] as const)("%s", (host) => {
    const other = otherOf(host);

    it("loses the address sooner than with keepalived, and breaks nothing when it returns (W6, W7, W10, X8)", async () => {
      const [old, meanwhile] = [await pair.connect(), `${host}-${fault}`];
      const outages = await pair.outagesMs(host, fault);
      process.stdout.write(`${host} ${fault}: ${JSON.stringify(outages)} ms\n`);
      expect.soft(outages.baton.connecting).toBeLessThan(outages.keepalived.connecting);
      // keepalived's own time varies by a second, with the moment of its last advertisement.
      for (const client of ["sending", "udp"] as const)
        expect.soft(outages.baton[client], client).toBeLessThan(outages.keepalived[client] + 500);
      await openPushed(meanwhile);
      using _questions = pair.provoke();
      const heardBefore = await messagesOf(old);
      await pair.mend(host, fault);
      await pair.adopted(other);
      // An idle client that sends before the standby has heard the host again gets a reset (W10).
      if (fault === "unplugged") await expect.poll(() => messagesOf(old), patiently).toBeGreaterThan(heardBefore);
      if (fault === "unplugged") await cluster.expectAlive(old, host);
      await cluster.client.close(old);
      if (fault === "unplugged") await cutUdpFlow(host);
      await pair.settled(other);
      await cluster.expectAlive(meanwhile, other);
      await cluster.client.close(meanwhile);
    });

    it("disturbs no client as the standby (W6)", async () => {
      const group = await pair.connect();
      await cluster.client.visit(address, 100);
      await pair.fail(host, fault);
      const visits = async () => (await cluster.client.report()).visits.length;
      await expect.poll(visits, patiently).toBeGreaterThan((await visits()) + 50);
      await pair.mend(host, fault);
      await pair.settled(other);
      expect(new Set((await cluster.client.rest()).map(({ server }) => server))).toEqual(new Set([other]));
      await cluster.expectAlive(group, other);
      await cluster.client.close(group);
    });
  });
});

describe("baton addresses take", { timeout: 400_000 }, () => {
  const take = (host: string, ...words: string[]) =>
    cluster.run(host, ["addresses", "take", ...words, "--directory", cluster.at(host)]);

  it("refuses an address that is answered or on no LAN, and takes one from a dead control host (W7)", async () => {
    await cluster.done("vm-a", ["addresses", "set", address, "--no-standby"]);
    await cluster.client.close(await pair.connect());
    expect(await take("vm-b", address)).toMatchObject({ code: 3, stderr: expect.stringContaining("answers for") });
    expect(await take("vm-b", "10.99.0.1")).toMatchObject({ code: 3, stderr: expect.stringContaining("on no LAN") });
    await pair.fail("vm-a", "killed");
    expect(await take("vm-b", address)).toMatchObject({ code: 0 });
    expect(await take("vm-b", "10.77.0.150")).toMatchObject({ code: 0 });
    await openPushed("by-hand");
    await cluster.restart("vm-b", "agent");
    await pair.mend("vm-a", "killed");
    await pair.settled("vm-b");
    await cluster.expectAlive("by-hand", "vm-b");
    expect(await pair.has("vm-b", "10.77.0.150")).toBe(false);
  });

  it("makes a living holder give way by force, and its connections are followed (X9)", async () => {
    const old = await pair.connect();
    expect(await take("vm-a", address, "--force")).toMatchObject({ code: 0 });
    await pair.adopted("vm-a");
    await cluster.expectAlive(await pair.connect(), "vm-a");
    await cluster.expectAlive(old, "vm-b");
    expect(await pair.has("vm-b")).toBe(false);
  });
});
