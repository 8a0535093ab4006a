/** One case for each driver. test/soak/networks/alone/edge-drivers.test.ts has the others. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { RemapJson } from "../../../services/lab/demo/baton.ts";
import { LabFixture, privateOf, until } from "../lab-fixture.ts";
import { leaveClosing } from "./closing.ts";
import { LiveTraffic, moveOnce } from "./live-suite.ts";
import { holderAt, provider, strictKnobs } from "./provider.ts";
import { rehearsed } from "./rehearsed.ts";

const [elastic, floating] = ["203.0.113.10", "203.0.113.11"];
const waiting = { timeout: 120_000, interval: 200 };

describe("an edge with a driver, behind the simulated provider", () => {
  let fixture: LabFixture;

  beforeAll(async () => {
    fixture = await LabFixture.start("drivers", { edge: "cloud", hosts: "real", mtu: 1450 });
    await provider(fixture, strictKnobs);
  });
  afterAll(() => fixture?.[Symbol.asyncDispose]());

  it("keeps the connections of Hetzner's floating IP (X1, X4)", async () => {
    await moveOnce(new LiveTraffic(fixture, { address: floating }), ["vm-b", "vm-a"]);
    expect(await holderAt(fixture, floating)).toBe(privateOf["vm-a"]);
  });

  it("lets idle connections begin with any packet, and ends those that closed during the flip (X10)", async () => {
    const holder = (await holderAt(fixture, floating)) === privateOf["vm-a"] ? "vm-a" : "vm-b";
    const traffic = new LiveTraffic(fixture, { address: floating, options: ["--udp-idle", "5s"] });
    const closing = await leaveClosing(fixture, holder, floating);
    const result = await rehearsed(fixture.inside("client1"), [floating], async () => {
      await traffic.follow(await traffic.begin(holder === "vm-a" ? "vm-b" : "vm-a"), "draining");
    });
    expect(result.kinds.filter(({ faults }) => faults.length > 0)).toEqual([]);
    expect(result.kinds).toHaveLength(9);
    expect(await closing()).toBe(0);
    await traffic.end();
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

    await provider(fixture, { ...strictKnobs, move: elastic, to: targetPrivate });
    await expect.poll(() => holderAt(fixture, elastic), waiting).toBe(targetPrivate);
    await expect.poll(() => holderAt(fixture, elastic), waiting).toBe(privateOf["vm-a"]);
    expect((await fixture.baton("addresses")).json.at(-1)).toContainEqual(
      expect.objectContaining({ address: elastic, instance: "vm-a" }),
    );
  });
});
