/**
 * The fast path for both families and both protocols, with two gateways (SPEC D23).
 *
 * The target's firewall drops everything that is forwarded the normal way, so all that arrives has taken the fast path.
 */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { RemapJson } from "../../../../services/lab/demo/baton.ts";
import type { Client } from "../../../../services/lab/traffic/driver.ts";
import { addressesOf, LabFixture, until } from "../../lab-fixture.ts";
import { forgetNeighbours, runAt } from "../../link-changes.ts";

const count = 16;
const intervalMs = 50;
const families = [
  { group: "ipv4", flag: "-4", gateways: ["10.77.0.1", "10.77.0.2"], absent: "10.77.0.9" },
  { group: "ipv6", flag: "-6", gateways: ["fd77::1", "fd77::2"], absent: "fd77::9" },
] as const;

describe("the fast path", () => {
  let fixture: LabFixture;
  let client: Client;
  const remaps: RemapJson[] = [];

  beforeAll(async () => {
    fixture = await LabFixture.start("fast", { family: "dual", gateways: 2 }, { BATON_FAST_PATH: "true" });
    client = fixture.client();
    for (const { group } of families) {
      const to = addressesOf[group].publicAddress;
      await client.open({ group, kind: "echo", to, count, intervalMs });
      await client.datagrams({ group, to, count, intervalMs });
      await until(
        "answers",
        10_000,
        async () => (await client.collect(group, { end: false })).servers["vm-a"] === count,
      );
      const result = await fixture.baton("remap", to, "--to", "vm-b", "--yes", "--wait", "draining");
      expect(result.code, result.stderr).toBe(0);
      remaps.push(result.json.at(-1) as RemapJson);
    }
    await fixture.nft("vm-b", "table inet late { chain f { type filter hook forward priority 10; policy drop; }; }");
  });

  afterAll(() => fixture?.[Symbol.asyncDispose]());

  it("carries TCP and UDP of both families past the firewall, and spreads the replies over both gateways (D23)", async () => {
    for (const { channel } of remaps) expect(channel).toMatchObject({ fastPath: true });
    const [first, second] = await repliesThroughGateways();
    expect(Math.min(first, second)).toBeGreaterThan(0);
  });

  it("follows a changed default route", async () => {
    for (const { flag, gateways } of families) await route(flag, "via", gateways[1]);
    await until("no reply to pass gw1", 20_000, async () => (await repliesThroughGateways())[0] === 0);
  });

  it("leaves out a gateway until it answers", async () => {
    for (const { flag, gateways, absent } of families)
      await route(flag, "nexthop", "via", gateways[0], "nexthop", "via", absent);
    await until("no reply to pass gw2", 20_000, async () => (await repliesThroughGateways())[1] === 0);
    await fixture.exec("gw2", "ip", "address", "add", `${families[0].absent}/32`, "dev", "eth1");
    await until("replies to pass gw2", 20_000, async () => (await repliesThroughGateways())[1] > 0);
  });

  it("has lost no datagram in all of this, and has counted the packets", async () => {
    for (const [index, { group }] of families.entries()) {
      const datagrams = await client.collect(group, { end: true });
      expect(datagrams).toMatchObject({ lostAtMs: [], foreign: 0, servers: { "vm-a": count } });
      const { id = "", followed } = remaps[index] ?? {};
      await fixture.follow(id, (now) => Number(now.followed.packets) > Number(followed?.packets) + 10 * count);
    }
  });

  // The kernel drops a packet whose neighbour entry is being deleted, so the datagrams have ended before.
  it("goes on when the target forgets its neighbours", async () => {
    await runAt(fixture, "vm-b", forgetNeighbours);
    await everyConnectionEchoes();
  });

  it("gives way to a default route with a smaller MTU, and says so", async () => {
    await fixture.nft("vm-b", "delete table inet late");
    for (const { flag, gateways } of families) await route(flag, "via", gateways[0], "mtu", "1400");
    for (const { id } of remaps)
      await fixture.follow(id, ({ channel }) => JSON.stringify(channel).includes("smaller MTU"));
    await everyConnectionEchoes();
  });

  function route(flag: string, ...way: string[]) {
    return fixture.exec("vm-b", "ip", flag, "route", "replace", "default", ...way);
  }

  async function everyConnectionEchoes() {
    const messages = async () =>
      ((await client.report({ records: true })).records ?? []).map((record) => record.messages);
    const before = await messages();
    expect(before).toHaveLength(2 * count);
    await until("five echoes on every connection", 30_000, async () =>
      (await messages()).every((now, index) => now >= (before[index] ?? 0) + 5),
    );
  }

  async function repliesThroughGateways() {
    const counting =
      'table inet seen { chain f { type filter hook forward priority 0; oifname "eth0" th sport 7000-7003 counter; }; }';
    for (const gateway of ["gw1", "gw2"]) await fixture.nft(gateway, counting);
    await everyConnectionEchoes();
    const take = async (gateway: string) => {
      const listing = await fixture.nft(gateway, "list table inet seen");
      await fixture.nft(gateway, "delete table inet seen");
      return Number(/packets (\d+)/.exec(listing)?.[1]);
    };
    return [await take("gw1"), await take("gw2")] as const;
  }
});
