/** Failover behind gateways. test/soak/floating/failover.test.ts has every single cut of the network, and a LAN. */

import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import { hasEnded } from "../../../src/core/api/goal.ts";
import { ports } from "../../../src/core/api/ports.ts";
import { none } from "../../support/none.ts";
import { until } from "../lab-fixture.ts";
import { OperatedLab, withinMs } from "../operated-lab.ts";

let lab: OperatedLab;
let client: Client;

beforeAll(async () => {
  const bounds = { BATON_BOUNDS_FAILOVER_LOST_MS: "12000", BATON_FAILOVER_HOSTS_MAX: "3" };
  lab = await OperatedLab.start("failover", { instances: 3 }, bounds);
  client = lab.fixture.client();
  await Promise.all(["vm-a", "vm-b", "vm-c"].map((instance) => lab.addCheck(instance)));
  await lab.guard("vm-b,vm-c,vm-a", "gw1", "--check", "healthy");
}, 240_000);
afterAll(() => lab?.[Symbol.asyncDispose]());

async function failoverFrom(source: string) {
  const { id } = await lab.nextRemap((remap) => remap.source === source);
  return await lab.remapWhere(id, "drains", ({ phase }) => phase === "draining");
}

describe("an address with standbys", { timeout: 180_000 }, () => {
  it("stays when only the holder's agent is killed (W1)", async () => {
    await lab.kill("vm-a");
    await client.visit(lab.address, 100);
    await until("visits for four seconds", withinMs, async () => (await client.report()).visits.length >= 40);
    expect(new Set((await client.rest()).map(({ server }) => server))).toEqual(new Set(["vm-a"]));
    await lab.restart("vm-a");
    await lab.connected("vm-a");
    expect(await lab.calls.listRemaps()).toEqual([]);
  });

  it("leaves a sick holder for the first healthy standby, keeps its connections, and does not return (W2, W3)", async () => {
    const { group } = await lab.open(client, 20);
    await lab.calls.cordonInstance("vm-b");
    await lab.setSick("vm-a", true);
    const remap = await failoverFrom("vm-a");
    expect(remap).toMatchObject({ target: "vm-c", requestedBy: "failover" });
    expect(remap.failover).toMatch(/^the check healthy fails at vm-a/);
    await lab.setSick("vm-a", false);
    await lab.calls.cordonInstance("vm-b", false);
    expect((await lab.open(client, 1)).servers).toEqual({ "vm-c": 1 });
    expect((await client.ping(group))[0]?.states).toEqual({ open: 20 });
    await client.close(group);
    await lab.calls.cutRemap(remap.id);
    await lab.remapWhere(remap.id, "ends", hasEnded);
    expect(await lab.holder()).toBe("vm-c");
  });

  it("keeps the connections of a holder that was unreachable for a moment (W3)", async () => {
    const idle = await lab.open(client, 20);
    await client.open({ group: "pushed", kind: "push", to: lab.address, count: 5, intervalMs: 100 });
    await lab.setCable("vm-c", "down");
    const remap = await failoverFrom("vm-c");
    expect(remap).toMatchObject({ target: "vm-b", failover: "vm-c does not answer gw1" });
    expect((await lab.open(client, 1)).servers).toEqual({ "vm-b": 1 });
    await lab.setCable("vm-c", "up");
    expect((await client.ping(idle.group))[0]).toMatchObject({ states: { open: 20 }, servers: { "vm-c": 20 } });
    expect((await client.close("pushed"))[0]).toMatchObject({ states: { closed: 5 }, failures: none });
    await lab.calls.cutRemap(remap.id);
    await lab.remapWhere(remap.id, "ends", hasEnded);
  });

  it("resets the clients of a holder that stays dead, also those that only listen (W4)", async () => {
    const { group } = await lab.open(client, 20);
    const tracked = async () => (await lab.calls.previewRemap({ address: lab.address, target: "vm-a" })).flows;
    await expect.poll(tracked, { timeout: withinMs }).toBeGreaterThanOrEqual(20);
    await lab.setCable("vm-b", "down");
    const { id } = await failoverFrom("vm-b");
    expect(await lab.remapWhere(id, "ends", hasEnded)).toMatchObject({
      outcome: "source-lost",
      flows: { lost: expect.toSatisfy((lost: number) => lost >= 20) },
    });
    const failures = async () => (await client.report({ group })).kinds[0]?.failures;
    await expect.poll(failures, { timeout: withinMs }).toEqual({ reset: 20 });
  });

  it("serves new clients, keeps the old ones and ends its drain, although no tracker answers (W16)", async () => {
    const { group } = await lab.open(client, 20);
    const closed = `add table inet closed; add chain inet closed input { type filter hook input priority 0; }; add rule inet closed input tcp dport ${ports.tracker} drop`;
    for (const { name, role } of lab.fixture.lab.plan.hosts)
      if (role === "tracker") await lab.fixture.exec(name, "nft", closed);
    const earlier = new Set((await lab.calls.listRemaps()).map(({ id }) => id));
    await lab.setSick("vm-c", true);
    const { id } = await lab.nextRemap((remap) => !earlier.has(remap.id));
    const remap = await lab.remapWhere(id, "drains", ({ phase }) => phase === "draining");
    expect(remap.remarks).toContainEqual(expect.stringContaining("went on without the trackers"));
    expect((await lab.open(client, 1)).servers).toEqual({ "vm-a": 1 });
    expect((await client.ping(group))[0]).toMatchObject({ states: { open: 20 }, servers: { "vm-c": 20 } });
    await client.close(group);
    expect(await lab.remapWhere(id, "ends", hasEnded)).toMatchObject({ outcome: "completed" });
  });
});
