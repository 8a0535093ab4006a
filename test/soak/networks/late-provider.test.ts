/** A provider whose API shows the target long before the packets move, as AWS may. */
import { setTimeout } from "node:timers/promises";
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";
import type { RemapJson } from "../../../services/lab/demo/baton.ts";
import { defaultKnobs } from "../../../services/lab/provider/cloud.ts";
import { LiveTraffic } from "../../system/edges/live-suite.ts";
import { provider } from "../../system/edges/provider.ts";
import { LabFixture } from "../../system/lab-fixture.ts";
import { expectWhole } from "../../system/live-remap.ts";

const [elastic, floating] = ["203.0.113.10", "203.0.113.11"];
const waiting = { timeout: 120_000, interval: 1_000 };
/** The packets move when the test says so. A reply that leaves the target before that provokes a reset. */
const late = { delayMs: 3_600_000, unmapped: "alias" } as const;
/** Longer than the source's guard after a flip, and than the silence after which it gives up waiting. */
const lagMs = 5_000;

describe("a provider that answers early", { timeout: 600_000 }, () => {
  let fixture: LabFixture;

  beforeAll(async () => {
    fixture = await LabFixture.start("early", { edge: "cloud" });
  });
  afterAll(() => fixture?.[Symbol.asyncDispose]());
  beforeEach(() => provider(fixture, defaultKnobs));

  /** Moves the packets when the remap has waited for them for {@link lagMs}, and `meanwhile` has ended. */
  async function moveLate(traffic: LiveTraffic, target: string, meanwhile?: () => Promise<void>): Promise<string> {
    await provider(fixture, late);
    const id = await traffic.begin(target);
    const waits = ({ waitingFor }: RemapJson): boolean => waitingFor.some(({ cause }) => cause === "awaits-client");
    await fixture.follow(id, waits, waiting.timeout);
    await Promise.all([meanwhile?.(), setTimeout(lagMs)]);
    expect((await fixture.baton("remaps", "show", id)).json.at(-1)).toSatisfy(waits);
    await provider(fixture, { arrive: traffic.address });
    await traffic.follow(id, "draining");
    return id;
  }

  it("breaks no connection in a move, nor in a return through open security groups (X4)", async () => {
    const traffic = new LiveTraffic(fixture, { aliased: true, options: ["--udp-idle", "5s"] });
    const preview = async () =>
      JSON.stringify((await fixture.baton("remap", elastic, "--to", "vm-a", "--dry-run")).json);
    await traffic.open("vm-a");
    const visitor = fixture.client();
    await visitor.visit(elastic, 100);
    await moveLate(traffic, "vm-b", () => traffic.expectAlive());
    await traffic.expectVisitsAt("vm-b");
    await traffic.expectAlive();
    expect(await preview()).not.toContain("checks TCP windows");
    await moveLate(traffic, "vm-a", () => traffic.expectAlive());
    await traffic.expectVisitsAt("vm-a");
    await traffic.expectAlive();
    expect((await visitor.rest()).filter(({ failure }) => failure !== undefined)).toEqual([]);
    await traffic.end();
  });

  it("breaks no idle connection (X4)", async () => {
    const [traffic, client] = [new LiveTraffic(fixture, { address: floating }), fixture.client()];
    await client.open({ group: "idle", to: floating, kind: "echo", count: 3 });
    const id = await moveLate(traffic, "vm-a");
    for (const kind of await client.ping("idle")) if (kind.group === "idle") expectWhole(kind, "open", "vm-b");
    await client.close("idle");
    await traffic.follow(id, "completed");
  });

  it("is not asked to replace another public address (X13)", async () => {
    const traffic = new LiveTraffic(fixture);
    const ownPublic = ["10.77.0.12", "10.77.0.112"];
    const before = (await provider(fixture, { ownPublic })).requests;
    const preview = async () =>
      JSON.stringify((await fixture.baton("remap", elastic, "--to", "vm-b", "--dry-run")).json);
    await expect.poll(preview, waiting).toContain("the driver will refuse the move");
    const { error } = await traffic.follow(await traffic.begin("vm-b"), "aborted");
    expect(error?.message).toMatch(
      /has the public address 203\.0\.113\.112.*secondary private address.*BATON_AWS_REPLACE_AUTO_ASSIGNED_IP=true/,
    );
    expect(await provider(fixture)).toMatchObject({ requests: before, knobs: { ownPublic } });
  });

  it("does not delay a move without traffic (X4)", async () => {
    const traffic = new LiveTraffic(fixture, { address: floating });
    await provider(fixture, late);
    const id = await traffic.begin("vm-b");
    // The wait for a packet would take a minute.
    expect(await fixture.follow(id, ({ phase }) => phase === "completed", 50_000)).toMatchObject({
      outcome: "completed",
    });
  });
});
