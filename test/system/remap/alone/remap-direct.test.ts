/**
 * Remaps whose source sends its answers directly to the gateways: policy `return: direct` (SPEC D1, D2, D13, D21, O3, O4,
 * O5, R4, R6).
 */

import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { RemapJson } from "../../../../services/lab/demo/baton.ts";
import { readCardWatch, startCardWatch } from "../../../../services/lab/demo/watch.ts";
import { serviceOf, untilReady } from "../../../../services/lab/lab.ts";
import { killService, startService } from "../../../../services/lab/services.ts";
import type { Client } from "../../../../services/lab/traffic/driver.ts";
import { ports } from "../../../../services/lab/traffic/protocol.ts";
import { hasVariants, inSoak } from "../../../support/variants.ts";
import { Capture } from "../../capture.ts";
import { counted, kernelState } from "../../kernel-state.ts";
import { clientAddress, LabFixture, privateOf, publicAddress, until } from "../../lab-fixture.ts";
import { expectFlipped, expectWhole, OriginalKernels, openEveryKind, UnwantedPackets } from "../../live-remap.ts";

const movedBytes = 20_000_000;
const killTimeoutMs = 30_000;

describe("a remap with a direct return path", () => {
  let fixture: LabFixture;
  let client: Client;
  let heavy: Client;
  let outgoing: Client;
  let remap: RemapJson;
  let unwanted: UnwantedPackets;
  let opened: Capture;
  let before: OriginalKernels;

  beforeAll(async () => {
    fixture = await LabFixture.start("direct", { gateways: 2 });
    await fixture.server("client1");
    client = fixture.client();
    heavy = fixture.client();
    outgoing = fixture.client("vm-a");
    before = await OriginalKernels.read(fixture);
    await openEveryKind(client, heavy, 100);
    const [mine] = await outgoing.open({ group: "before", kind: "push", to: clientAddress, count: 5, intervalMs: 20 });
    expect(mine).toMatchObject({ states: { open: 5 }, servers: { client1: 5 } });
    unwanted = await UnwantedPackets.watch(fixture);
    await client.visit(publicAddress, 20);
    remap = await fixture.remap("vm-b", "draining", "--return", "direct");
    const opens = `src host ${publicAddress} and tcp[tcpflags] & (tcp-syn|tcp-ack) == tcp-syn`;
    opened = await Capture.start(fixture, "client1", "eth0", opens);
  });

  afterAll(async () => {
    await unwanted?.[Symbol.asyncDispose]();
    await opened?.[Symbol.asyncDispose]();
    await fixture?.[Symbol.asyncDispose]();
  });

  it("proves the path that its packets take, and reports it", () => {
    expect(remap.channel).toMatchObject({ kind: "direct", provenMtu: 1500 });
    expect(remap).toMatchObject({ policy: { return: "direct" } });
  });

  it("keeps every connection, byte for byte, at the server that accepted it", async () => {
    await expectTransfers(heavy);
    await client.ping("old");
    for (const kind of [...(await client.report()).kinds, ...(await heavy.report()).kinds])
      expectWhole(kind, "open", "vm-a");
  });

  it("sends the answers past the target, and translates both private addresses to the public one", async () => {
    const [returned, followed] = [await packets("vm-b", "returned"), await packets("vm-b", "followed")];
    expect(followed).toBeGreaterThan(1_000);
    // Only answers to handshakes that were incomplete at the flip may take this path.
    expect(returned).toBeLessThan(100);
    // The exact number depends on the machine, because offloading merges packets.
    expect(await packets("vm-a", "returned")).toBeGreaterThan(1_000);
    for (const gateway of ["gw1", "gw2"])
      expect(await translations(gateway)).toEqual([privateOf["vm-a"], privateOf["vm-b"]].sort());
  });

  it("keeps connections that the source had opened, and answers those that it opens from now on (D21)", async () => {
    const [mine] = (await outgoing.report({ group: "before" })).kinds;
    const seen = mine?.messages ?? 0;
    await until("connections that the source had opened to continue", 10_000, async () => {
      const [now] = (await outgoing.report({ group: "before" })).kinds;
      return (now?.messages ?? 0) > seen + 100;
    });
    const count = 3;
    for (const kind of await outgoing.open({ group: "after", kind: "echo", to: clientAddress, count }))
      expectWhole(kind, "open", "client1");
    await outgoing.ping("after");
    for (const kind of await outgoing.close("after"))
      if (kind.group === "after") expectWhole(kind, "closed", "client1");
    expect((await opened.packets()).length).toBeGreaterThanOrEqual(count);
  });

  it("answers what the source opens through its own address translation, after one lost packet (D21)", async () => {
    const translation = `ip saddr 10.77.0.111 ip daddr ${clientAddress} snat to ${privateOf["vm-a"]}`;
    const chain = `chain out { type nat hook postrouting priority srcnat; ${translation}; }`;
    await fixture.nft("vm-a", `table ip contained { ${chain}; }`);
    const before = await packets("vm-a", "refused");
    const visit = [
      "curl",
      "-sS",
      "-m",
      "20",
      "--interface",
      "10.77.0.111",
      `http://${clientAddress}:${ports.http}/whoami`,
    ];
    expect(await fixture.exec("vm-a", ...visit)).toContain("client1");
    expect(await packets("vm-a", "refused")).toBe(before + 1);
    await fixture.nft("vm-a", "delete table ip contained");
  });

  it("lets a connection end whose first packet after the switch is its FIN", async () => {
    for (const kind of await client.close("fin")) expectWhole(kind, "closed", "vm-a");
  });

  it("leads new connections to the target, and loses none that is opened during the switch", async () => {
    const kinds = await client.open({ group: "new", kind: "push", to: publicAddress, count: 20, intervalMs: 20 });
    for (const kind of kinds) expectWhole(kind, "open", "vm-b");
    expectFlipped(await client.rest(), remap.switchMs);
  });

  // The source's agent has seen another program's NAT. Only its restart brings back the sysctls that a later test expects.
  it.each(["agent-vm-a", ...inSoak("agent-vm-b"), "gateway-gw1"])(
    "continues while %s is down, and after it has restarted",
    async (name) => {
      const service = serviceOf(fixture.lab, name);
      await killService(fixture.lab, service, AbortSignal.timeout(killTimeoutMs));
      await expectTransfers(heavy);
      startService(fixture.lab, service);
      await untilReady(fixture.lab, [service], AbortSignal.timeout(killTimeoutMs));
      await expectTransfers(heavy);
      expect(await translations("gw1")).toContain(privateOf["vm-a"]);
    },
  );

  it("completes when the last old connection has ended, and reports the totals", async () => {
    expect((await fixture.show(remap.id)).phase).toBe("draining");
    for (const kind of await outgoing.close("before")) expectWhole(kind, "closed", "client1");
    for (const kind of await client.close("old")) if (kind.group === "old") expectWhole(kind, "closed", "vm-a");
    for (const kind of await heavy.close("old")) expectWhole(kind, "closed", "vm-a");
    const done = await fixture.follow(remap.id, (now) => now.phase === "completed");
    expect(done).toMatchObject({ outcome: "completed", waitingFor: [], flows: { remaining: 0, cut: 0, lost: 0 } });
    expect(done.flows.atSwitch).toBeGreaterThanOrEqual(165);
    expect(done.followed.packets).toBeGreaterThan(10_000);
    for (const gateway of ["gw1", "gw2"]) expect(await translations(gateway)).toEqual([privateOf["vm-b"]]);
  });

  it("keeps serving the new connections", async () => {
    for (const kind of await client.close("new")) if (kind.group === "new") expectWhole(kind, "closed", "vm-b");
  });

  it("sends the client no private source and no reset", async () => {
    await unwanted.expectNone();
  });

  it("leaves no channel, route, rule, device, set entry or sysctl behind", async () => {
    await before.expectNoChannel();
    const back = await fixture.remap("vm-a", "completed");
    expect(back).toMatchObject({ phase: "completed", targetPrivate: privateOf["vm-a"] });
    await before.expectRestored();
  });

  /** Packets in baton's counter of this kind, at either end of the only channel. */
  async function packets(host: string, kind: string): Promise<number> {
    return (await counted(fixture, host, kind)).packets;
  }

  /** Private addresses that a gateway translates to the public one. */
  async function translations(gateway: string): Promise<string[]> {
    const listed = JSON.parse(
      await fixture.exec(gateway, "nft", "-j", "list", "map", "inet", "baton", "to_public"),
    ) as { nftables: { map?: { elem?: [string, string][] } }[] };
    const elements = listed.nftables.flatMap((entry) => entry.map?.elem ?? []);
    return elements.flatMap(([own, to]) => (to === publicAddress ? [own] : [])).sort();
  }
});

if (hasVariants)
  describe("a remap through a VXLAN tunnel with a direct return path", () => {
    let fixture: LabFixture;
    let client: Client;

    beforeAll(async () => {
      fixture = await LabFixture.start("directvxlan", { mtu: 1600 });
      client = fixture.client();
      const to = publicAddress;
      await client.open({ group: "old", kind: "push", to, count: 20, intervalMs: 20 });
      await client.open({ group: "old", kind: "download", to, count: 2 });
      await client.open({ group: "old", kind: "upload", to, count: 2 });
      await startCardWatch(fixture.namespace("client1"), "10.77.0.0/24");
    });

    afterAll(async () => {
      await fixture?.[Symbol.asyncDispose]();
    });

    it("keeps every connection until it ends, and leaves nothing behind", async () => {
      const before = await kernelState(fixture, "vm-a");
      const remap = await fixture.remap("vm-b", "draining", "--channel", "vxlan", "--return", "direct");
      expect(remap.channel).toMatchObject({ kind: "vxlan", provenMtu: 1500 });
      await expectTransfers(client);
      for (const kind of await client.ping("old")) expectWhole(kind, "open", "vm-a");
      for (const kind of await client.close("old")) expectWhole(kind, "closed", "vm-a");
      await fixture.follow(remap.id, (now) => now.phase === "completed");
      expect(await readCardWatch(fixture.namespace("client1"))).toEqual({ privateSource: 0, resets: 0 });
      const after = await kernelState(fixture, "vm-a");
      for (const part of ["rules", "routes", "links", "sysctls"] as const) expect(after[part]).toBe(before[part]);
    });
  });

async function expectTransfers(client: Client): Promise<void> {
  const transfers = async () =>
    (await client.report()).kinds.filter(({ kind }) => kind === "download" || kind === "upload");
  const seen = new Map((await transfers()).map((kind) => [kind.kind, kind.bytes]));
  await until("all transfers to continue", 20_000, async () =>
    (await transfers()).every((kind) => kind.bytes > (seen.get(kind.kind) ?? 0) + movedBytes),
  );
}
