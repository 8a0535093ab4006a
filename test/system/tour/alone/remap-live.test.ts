/** Connections of every kind that are open at the switch (SPEC D1, D2, D10, D12, R4). */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { RemapJson } from "../../../../services/lab/demo/baton.ts";
import type { Client } from "../../../../services/lab/traffic/driver.ts";
import { type KindSummary, portOf } from "../../../../services/lab/traffic/protocol.ts";
import { LabFixture, privateOf, publicAddress, until } from "../../lab-fixture.ts";
import { expectFlipped, expectWhole, OriginalKernels, openEveryKind, UnwantedPackets } from "../../live-remap.ts";
import { Outside } from "../../outside.ts";

const silentMs = 3_000;

describe("a remap with live connections", () => {
  let fixture: LabFixture;
  let client: Client;
  let heavy: Client;
  let remap: RemapJson;
  let unwanted: UnwantedPackets;
  let outside: Outside;
  let before: OriginalKernels;

  beforeAll(async () => {
    fixture = await LabFixture.start("live");
    client = fixture.client();
    heavy = fixture.client();
    before = await OriginalKernels.read(fixture);
    const to = publicAddress;
    await openEveryKind(client, heavy, 180);
    await client.open({ group: "old", kind: "echo", to, count: 20, intervalMs: 50 });
    await client.open({ group: "old", kind: "push", to, count: 10, intervalMs: silentMs });
    unwanted = await UnwantedPackets.watch(fixture);
    await client.visit(to, 20);
    remap = await fixture.remap("vm-b", "draining");
  });

  afterAll(async () => {
    await outside?.[Symbol.asyncDispose]();
    await unwanted?.[Symbol.asyncDispose]();
    await fixture?.[Symbol.asyncDispose]();
  });

  it("keeps every connection, byte for byte, at the server that accepted it", async () => {
    const seen = new Map((await heavy.report()).kinds.map((kind) => [kind.kind, kind.bytes]));
    await until("all transfers to continue", 60_000, async () =>
      (await heavy.report()).kinds.every((kind) => kind.bytes > (seen.get(kind.kind) ?? 0) + 20_000_000),
    );
    await until("all silent connections to receive a message", 2 * silentMs, async () => {
      const { records } = await client.report({ group: "old", records: true });
      return records.every((record) => record.kind !== "push" || record.messages > 0);
    });
    await client.ping("old");
    for (const kind of [...(await client.report()).kinds, ...(await heavy.report()).kinds]) {
      expectWhole(kind, "open", "vm-a");
    }
  });

  it("lets a connection end whose first packet after the switch is its FIN", async () => {
    for (const kind of await client.close("fin")) expectWhole(kind, "closed", "vm-a");
  });

  it("leads new connections to the target", async () => {
    const kinds = await client.open({ group: "new", kind: "push", to: publicAddress, count: 20, intervalMs: 20 });
    for (const kind of kinds) expectWhole(kind, "open", "vm-b");
  });

  it("loses no connection that is opened during the switch, and leads none back to the source", async () => {
    expectFlipped(await client.rest());
  });

  it("reports the owner of each flow", async () => {
    const { json } = await fixture.baton("flows", publicAddress, "--limit", "1000");
    const flows = json.flat() as { peerPort: number; port: number; owner: string }[];
    // Keyed by both ports, because a client may use one port for two of the server's.
    const owners = new Map(flows.map(({ peerPort, port, owner }) => [`${peerPort} ${port}`, owner]));
    const { records } = await client.report({ records: true });
    const open = records.filter((record) => record.state === "open");
    const told = open.map(({ localPort, kind }) => owners.get(`${localPort} ${portOf[kind]}`));
    expect(told).toEqual(open.map((record) => record.server));
  });

  it("lets source and target use services outside, over TCP and UDP (D21)", async () => {
    outside = await Outside.start(fixture);
    for (const [host, own] of Object.entries(privateOf))
      expect(await outside.asks(host, own), host).toEqual({ tcp: publicAddress, udp: publicAddress });
  });

  it("does not end while old connections are open", async () => {
    expect((await fixture.show(remap.id)).phase).toBe("draining");
  });

  it("completes when the last old connection has ended, and reports the totals", async () => {
    for (const kind of await client.close("old"))
      expectWhole(kind, kind.group === "new" ? "open" : "closed", serverOf(kind));
    for (const kind of await heavy.close("old")) expectWhole(kind, "closed", "vm-a");
    const done = await fixture.follow(remap.id, (now) => now.phase === "completed");
    expect(done).toMatchObject({ outcome: "completed", source: "vm-a", target: "vm-b", waitingFor: [] });
    expect(done.flows).toMatchObject({ remaining: 0, cut: 0, lost: 0 });
    expect(done.flows.atSwitch).toBeGreaterThanOrEqual(275);
    expect(done.followed.packets).toBeGreaterThan(10_000);
  });

  it("keeps serving the new connections", async () => {
    for (const kind of await client.close("new")) if (kind.group === "new") expectWhole(kind, "closed", "vm-b");
  });

  it("sends the client no private source and no reset", async () => {
    await unwanted.expectNone();
  });

  it("leaves no channel, route, rule, device, set entry or sysctl behind (D8, D12)", async () => {
    await before.expectNoChannel();
  });

  it("restores the original state of the kernels once the address is back", async () => {
    const back = await fixture.remap("vm-a", "completed");
    expect(back).toMatchObject({ phase: "completed", source: "vm-b", target: "vm-a", targetPrivate: "10.77.0.11" });
    await before.expectRestored();
  });
});

function serverOf(kind: KindSummary): string {
  return kind.group === "new" ? "vm-b" : "vm-a";
}
