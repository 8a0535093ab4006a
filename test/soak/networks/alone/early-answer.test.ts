/** The variants of late-provider.test.ts. */
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";
import type { RemapJson } from "../../../../services/lab/demo/baton.ts";
import { defaultKnobs } from "../../../../services/lab/provider/cloud.ts";
import { expectProgress, LiveTraffic } from "../../../system/edges/live-suite.ts";
import { provider } from "../../../system/edges/provider.ts";
import { LabFixture } from "../../../system/lab-fixture.ts";

const [elastic, floating, secondary] = ["203.0.113.10", "203.0.113.11", "10.77.0.100"];
const waiting = { timeout: 120_000, interval: 1_000 };

describe("a provider that answers early", { timeout: 600_000 }, () => {
  let fixture: LabFixture;

  beforeAll(async () => {
    fixture = await LabFixture.start("early-more", { edge: "cloud" });
  }, 300_000);
  afterAll(() => fixture?.[Symbol.asyncDispose]());
  beforeEach(() => provider(fixture, { ...defaultKnobs, windows: "ignored" }));

  it("breaks no connection if the operator aborts before the packets have moved (X4)", async () => {
    const traffic = new LiveTraffic(fixture, { address: floating, udp: false });
    await traffic.open("vm-b");
    await provider(fixture, { delayMs: 25_000 });
    const id = await traffic.begin("vm-a");
    await fixture.follow(id, ({ waitingFor }) => waitingFor.some(({ cause }) => cause === "awaits-client"));
    const back = (await fixture.baton("remaps", "abort", id, "--yes")).json.at(-1) as RemapJson;
    await traffic.follow(back.id, "completed");
    await traffic.expectAlive();
    await traffic.end();
  });

  it("does not make clients that only listen wait for the bound (X4)", async () => {
    const [traffic, client] = [new LiveTraffic(fixture, { address: floating }), fixture.client()];
    await client.open({ group: "pushed", to: floating, kind: "push", count: 2, intervalMs: 1_000 });
    const id = await traffic.begin("vm-a");
    await fixture.follow(id, ({ phase }) => phase === "draining", 50_000);
    await expectProgress(client, "pushed");
    await client.close("pushed");
    await traffic.follow(id, "completed");
  });

  it("leaves a client in the subnet of a secondary address without service until it asks by ARP again", async () => {
    await fixture.baton("addresses", "add", secondary, "--instance", "vm-a", "--edge", "aws");
    const [traffic, neighbour] = [new LiveTraffic(fixture, { address: secondary }), fixture.client("tracker1")];
    const entry = () => fixture.exec("tracker1", "ip", "neighbour", "show", secondary);
    // The entry does not expire during the test.
    await fixture.exec("tracker1", "sysctl", "-qw", "net.ipv4.neigh.eth0.base_reachable_time_ms=3600000");
    await neighbour.open({ group: "near", to: secondary, kind: "echo", count: 2, intervalMs: 200 });
    const before = await entry();
    const id = await traffic.begin("vm-b");
    await traffic.follow(id, "draining");
    await expect(fixture.exec("tracker1", "ping", "-c", "3", "-w", "3", secondary)).rejects.toThrow();
    expect(await entry()).toBe(before);
    await fixture.exec("tracker1", "ip", "neighbour", "flush", "to", secondary);
    await expectProgress(neighbour, "near");
    await neighbour.close("near");
  });

  it("gets a warning before a return through security groups that track connections", async () => {
    const traffic = new LiveTraffic(fixture);
    await provider(fixture, { groups: "tracked" });
    await traffic.open("vm-a");
    await traffic.move("vm-b");
    const preview = async () =>
      JSON.stringify((await fixture.baton("remap", elastic, "--to", "vm-a", "--dry-run")).json);
    await expect
      .poll(preview, waiting)
      .toMatch(/connections at tcp\/\d+.* hang if the provider's firewall tracks them/);
  });
});
