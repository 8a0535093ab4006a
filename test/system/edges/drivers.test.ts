/** One case for each driver. test/soak/networks/edge-drivers.test.ts has the others. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { RemapJson } from "../../../services/lab/demo/baton.ts";
import { LabFixture, privateOf, until } from "../lab-fixture.ts";
import { LiveTraffic, moveOnce } from "./live-suite.ts";
import { holderAt, provider, usualKnobs } from "./provider.ts";

const [elastic, floating] = ["203.0.113.10", "203.0.113.11"];
const waiting = { timeout: 120_000, interval: 200 };

describe("an edge with a driver, behind the simulated provider", () => {
  let fixture: LabFixture;

  beforeAll(async () => {
    fixture = await LabFixture.start("drivers", { edge: "cloud" });
    await provider(fixture, usualKnobs);
  });
  afterAll(() => fixture?.[Symbol.asyncDispose]());

  it("keeps the connections of Hetzner's floating IP (X1, X4)", async () => {
    await moveOnce(new LiveTraffic(fixture, { address: floating }), ["vm-b", "vm-a"]);
    expect(await holderAt(fixture, floating)).toBe(privateOf["vm-a"]);
  });

  it("names a flip of AWS that never comes, and puts it right if it comes after the abort (X6)", async () => {
    const traffic = new LiveTraffic(fixture);
    await traffic.open("vm-a");
    const before = (await provider(fixture, { flip: "never" })).requests.length;
    const id = await traffic.begin("vm-b");
    await until("the call", waiting.timeout, async () => (await provider(fixture)).requests.length > before);
    const { targetPrivate } = await fixture.follow(id, ({ waitingFor }) =>
      waitingFor.some(({ node }) => node === "aws"),
    );
    const back = (await fixture.baton("remaps", "abort", id, "--yes")).json.at(-1) as RemapJson;
    await fixture.follow(back.id, ({ phase }) => phase === "draining" || phase === "completed", waiting.timeout);
    await traffic.expectAlive();
    await traffic.end();

    await provider(fixture, { ...usualKnobs, move: elastic, to: targetPrivate });
    await expect.poll(() => holderAt(fixture, elastic), waiting).toBe(targetPrivate);
    await expect.poll(() => holderAt(fixture, elastic), waiting).toBe(privateOf["vm-a"]);
    expect((await fixture.baton("addresses")).json.at(-1)).toContainEqual(
      expect.objectContaining({ address: elastic, instance: "vm-a" }),
    );
  });
});
