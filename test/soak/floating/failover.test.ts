/** Every single cut of the network between coordinator, gateway, holder and standby; failover without gateways; the brake. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import { routedDevice } from "../../../src/host/dataplane/agent/on-host-routing.ts";
import { until } from "../../system/lab-fixture.ts";
import { OperatedLab, withinMs } from "../../system/operated-lab.ts";

/** Visits, one every 100 ms, during which a cut lasts: longer than it takes for a silent stream to be closed. */
const visitsInCut = 180;

async function expectNoMove(lab: OperatedLab, client: Client, one: string, other: string): Promise<void> {
  await lab.cut(one, other, true);
  await client.visit(lab.address, 100);
  await until("visits during the cut", withinMs, async () => (await client.report()).visits.length >= visitsInCut);
  await lab.cut(one, other, false);
  await until("all nodes are connected again", withinMs, async () =>
    [...(await lab.calls.listInstances()), ...(await lab.calls.listGateways())].every(({ connected }) => connected),
  );
  await until("visits after the cut", withinMs, async () => (await client.report()).visits.length >= visitsInCut + 30);
  expect(new Set((await client.rest()).map(({ server }) => server))).toEqual(new Set(["vm-a"]));
  expect(await lab.calls.listRemaps()).toEqual([]);
}

/** A router also sends to vm-a until that host has withdrawn its route, or its BGP session has ended. */
async function untilRoutedToStandby({ fixture, address }: OperatedLab): Promise<void> {
  if (fixture.lab.plan.options.edge !== "bgp") return;
  const route = () => fixture.exec("router1", "ip", "route", "show", address);
  await expect.poll(route, { timeout: withinMs }).toMatch(/^\S+ via \S+\.12 /);
}

async function expectFailover(lab: OperatedLab, client: Client, fail: () => Promise<void>, mend?: () => Promise<void>) {
  const { group } = await lab.open(client, 20);
  await fail();
  const { id } = await lab.nextRemap(({ requestedBy }) => requestedBy === "failover");
  await lab.remapWhere(id, "drains", ({ phase }) => phase === "draining");
  await untilRoutedToStandby(lab);
  const meanwhile = await lab.open(client, 5);
  await mend?.();
  // On a LAN, a client that sends before the standby has heard the holder again may get a reset (W10).
  await lab.remapWhere(id, "has the source's count", ({ busy }) => busy);
  expect((await client.ping(group))[0]).toMatchObject({ states: { open: 20 }, servers: { "vm-a": 20 } });
  expect((await client.ping(meanwhile.group))[0]).toMatchObject({ states: { open: 5 }, servers: { "vm-b": 5 } });
  const announced = () => lab.fixture.exec("vm-a", "ip", "-o", "address", "show", "label", routedDevice);
  await expect.poll(announced, { timeout: withinMs }).not.toContain(`${lab.address}/`);
  await untilRoutedToStandby(lab);
  expect((await lab.open(client, 5)).servers).toEqual({ "vm-b": 5 });
}

const harmless = [
  ["coordinator1", "vm-a"],
  ["coordinator1", "vm-b"],
  ["vm-a", "vm-b"],
] as const;

describe.each([
  { edge: "gateways", family: "ipv6", witness: "gw1", cuts: [...harmless, ["coordinator1", "gw1"], ["gw1", "vm-b"]] },
  { edge: "lan", family: "ipv4", witness: "vm-b", cuts: harmless },
  { edge: "lan", family: "ipv6", witness: "vm-b", cuts: [harmless[0]] },
] as const)(
  "an address of edge $edge and $family with a standby",
  { timeout: 300_000 },
  ({ edge, family, witness, cuts }) => {
    let lab: OperatedLab;
    beforeAll(async () => {
      lab = await OperatedLab.start("failover-cuts", { edge, family });
      await lab.guard("vm-b", witness);
    }, 240_000);
    afterAll(() => lab?.[Symbol.asyncDispose]());

    it.each(cuts)("stays if %s and %s can't reach each other (W1)", (one, other) =>
      expectNoMove(lab, lab.fixture.client(), one, other),
    );

    it("moves if clients can't reach the holder, and keeps its connections (W1, W3)", async () => {
      const client = lab.fixture.client();
      if (edge === "gateways") await expectFailover(lab, client, () => lab.cut("gw1", "vm-a", true));
      else
        await expectFailover(
          lab,
          client,
          () => lab.setCable("vm-a", "down"),
          () => lab.setCable("vm-a", "up"),
        );
    });
  },
);

describe("failover", { timeout: 300_000 }, () => {
  it.each(["bgp", "cloud"] as const)("works with edge %s, for a group of addresses (W3, R25)", async (edge) => {
    await using lab = await OperatedLab.start("failover-edge", { edge }, { BATON_BOUNDS_FAILOVER_LOST_MS: "120000" });
    const second = (await lab.calls.listAddresses()).find(({ address }) => address !== lab.address)?.address ?? "";
    await lab.baton("remap", second, "--to", "vm-a", "--no-follow", "--wait", "completed");
    for (const address of [lab.address, second]) await lab.baton("addresses", "set", address, "--group", "web");
    await lab.guard("vm-b", "vm-b");
    await expectFailover(
      lab,
      lab.fixture.client(),
      () => lab.setCable("vm-a", "down"),
      () => lab.setCable("vm-a", "up"),
    );
    await expect.poll(() => lab.holder(second), { timeout: withinMs }).toBe("vm-b");
  });

  it("resets the clients of a sick holder that dies later (W4)", async () => {
    await using lab = await OperatedLab.start("failover-late", {}, { BATON_BOUNDS_FAILOVER_LOST_MS: "5000" });
    for (const instance of ["vm-a", "vm-b"]) await lab.addCheck(instance);
    await lab.guard("vm-b", "gw1", "--check", "healthy");
    const client = lab.fixture.client();
    await client.open({ group: "pushed", kind: "push", to: lab.address, count: 5, intervalMs: 100 });
    await lab.setSick("vm-a", true);
    const { id } = await lab.nextRemap(({ requestedBy }) => requestedBy === "failover");
    await lab.remapWhere(id, "has drained for some seconds", ({ estimate }) => estimate);
    await lab.setCable("vm-a", "down");
    await lab.remapWhere(id, "ends", ({ outcome }) => outcome === "source-lost");
    const states = async () => (await client.report({ group: "pushed" })).kinds[0]?.states;
    await expect.poll(states, { timeout: withinMs }).toEqual({ failed: 5 });
  });

  it("is stopped by the brake while too many holders fail, and goes on afterwards (W5)", async () => {
    await using lab = await OperatedLab.start("failover-brake", { instances: 3 }, { BATON_FAILOVER_HOSTS_MAX: "1" });
    await lab.baton("addresses", "set", "203.0.113.11", "--standby", "vm-c");
    await lab.guard("vm-c", "gw1");
    await lab.calls.cordonInstance("vm-c");
    await Promise.all(["vm-a", "vm-b"].map((host) => lab.setCable(host, "down")));
    const troubles = async () => (await lab.calls.listInstances()).flatMap((one) => one.troubles ?? []).join();
    await expect.poll(troubles, { timeout: withinMs }).toMatch(/2 holders \(vm-a, vm-b\) have failed/);
    await lab.calls.cordonInstance("vm-c", false);
    const connected = async () => (await lab.calls.listInstances()).flatMap((one) => (one.connected ? one.name : []));
    await expect.poll(connected, { timeout: withinMs }).toEqual(["vm-c"]);
    expect((await lab.fixture.baton("status")).json.map((one) => JSON.stringify(one)).join()).toMatch(/2 holders/);
    expect(await lab.calls.listRemaps()).toEqual([]);
    await lab.setCable("vm-b", "up");
    await expect.poll(() => lab.holder(), { timeout: withinMs }).toBe("vm-c");
    expect(await lab.holder("203.0.113.11")).toBe("vm-b");
  });
});
