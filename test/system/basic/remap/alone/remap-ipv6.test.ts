/** Remaps in a secure cluster whose hosts have no IPv4 addresses. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { RemapJson } from "../../../../../services/lab/demo/baton.ts";
import type { Client } from "../../../../../services/lab/traffic/driver.ts";
import { inSoak } from "../../../../support/variants.ts";
import { Capture } from "../../../capture.ts";
import { addressesOf, LabFixture, until } from "../../../lab-fixture.ts";
import { expectWhole, OriginalKernels, UnwantedPackets } from "../../../live-remap.ts";

const { publicAddress: to, clientAddress } = addressesOf.ipv6;
const bytesPerSecond = 4_000_000;
const datagramFlows = 10;

describe("a cluster without IPv4", () => {
  let fixture: LabFixture;
  let client: Client;
  let original: OriginalKernels;
  let unwanted: UnwantedPackets;
  let redirects: Capture;
  const resources = new AsyncDisposableStack();

  beforeAll(async () => {
    fixture = resources.use(await LabFixture.start("ipv6", { family: "ipv6", mtu: 1600, secure: true }));
    client = fixture.client();
    original = await OriginalKernels.read(fixture);
    unwanted = resources.use(await UnwantedPackets.watch(fixture));
    redirects = resources.use(await Capture.start(fixture, "vm-b", "eth0", "icmp6 and ip6[40] == 137"));
  });

  afterAll(() => resources.disposeAsync());

  async function transfersContinue(group: string): Promise<void> {
    const bytes = async () =>
      (await client.report({ group })).kinds.filter(({ kind }) => kind !== "echo").map((kind) => kind.bytes);
    const before = await bytes();
    await until("the transfers to continue", 20_000, async () =>
      (await bytes()).every((now, index) => now > (before[index] ?? 0) + 1_000_000),
    );
  }

  describe.each([
    { group: "--channel direct", source: "vm-a", target: "vm-b" },
    ...inSoak(
      { group: "--channel vxlan", source: "vm-b", target: "vm-a" },
      { group: "--return direct", source: "vm-a", target: "vm-b" },
    ),
  ])("in a remap with $group", ({ group, source, target }) => {
    let remap: RemapJson;

    beforeAll(async () => {
      await client.datagrams({ group, to, count: datagramFlows, intervalMs: 50 });
      await client.open({ group, kind: "echo", to, count: 20 });
      for (const kind of ["download", "upload"] as const)
        await client.open({ group, kind, to, count: 1, bytesPerSecond });
      remap = await fixture.remap(target, "draining", "--udp-idle", "1s", ...group.split(" "));
    });

    it("keeps old connections at the source, and opens new ones at the target (D1, O5)", async () => {
      expect(remap.channel).toMatchObject({ provenMtu: 1500 });
      await transfersContinue(group);
      for (const kind of await client.ping(group)) expectWhole(kind, "open", source);
      await client.open({ group: `new ${group}`, kind: "echo", to, count: 5 });
      for (const kind of await client.close(`new ${group}`)) expectWhole(kind, "closed", target);
    });

    it("lists the TCP and UDP flows with their owner", async () => {
      const { json } = await fixture.baton("flows", to.toUpperCase(), "--limit", "1000");
      const old = (json.flat() as { protocol: string; owner: string }[]).filter(({ owner }) => owner === source);
      expect(old.filter(({ protocol }) => protocol === "tcp")).toHaveLength(22);
      expect(old.filter(({ protocol }) => protocol === "udp")).toHaveLength(datagramFlows);
      for (const flow of old) expect(JSON.stringify(flow)).toContain(clientAddress);
    });

    it("loses no datagram, and ends with the last flow (U1, U5, D12)", async () => {
      const datagrams = await client.collect(group, { end: true });
      expect(datagrams).toMatchObject({ lostAtMs: [], foreign: 0, servers: { [source]: datagramFlows } });
      for (const kind of await client.close(group)) expect(kind.failures).toEqual({});
      const done = await fixture.follow(remap.id, ({ phase }) => phase === "completed");
      expect(done.flows).toMatchObject({ remaining: 0, cut: 0, lost: 0 });
    });
  });

  it("redirects no sender", async () => {
    expect(await redirects.packets()).toEqual([]);
  });

  it("restores what another program removes, and finds neighbours again during a drain (D15)", async () => {
    await client.open({ group: "last", kind: "download", to, count: 1, bytesPerSecond });
    await fixture.remap("vm-a", "draining");
    for (const [host, preference] of Object.entries({ "vm-a": "22", "vm-b": "21" }))
      await fixture.exec(host, "ip", "-6", "rule", "del", "pref", preference);
    for (const host of ["vm-a", "vm-b", "gw1"]) {
      await fixture.exec(host, "sh", "-c", "ip -6 neigh flush all; echo 0 >/proc/sys/net/ipv6/conf/all/forwarding");
      await fixture.nft(host, "flush ruleset");
    }
    await transfersContinue("last");
  });

  it("lets an old connection discover the smallest MTU of IPv6 (D17)", async () => {
    await fixture.exec("gw1", "ip", "route", "add", clientAddress, "dev", "eth0", "mtu", "lock", "1280");
    await transfersContinue("last");
    expect(await fixture.exec("vm-b", "ss", "-tni", "sport", "8080")).toContain("pmtu:1280");
  });

  it("has sent no reset and no private address, and leaves nothing behind (D2, D8)", async () => {
    for (const kind of await client.close("last")) expectWhole(kind, "closed", "vm-b");
    const remaps = (await fixture.baton("remaps")).json.flat() as RemapJson[];
    for (const { id } of remaps) await fixture.follow(id, ({ phase }) => phase === "completed");
    await unwanted.expectNone();
    await original.expectRestored();
  });
});
