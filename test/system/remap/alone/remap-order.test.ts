/**
 * The order of the switch (SPEC O1, O3). The measurement must find no fault in a correct remap, and lost packets if the
 * source uses the channel before the gateways accept its packets.
 */
import { join } from "node:path";
import { expect, it } from "vitest";
import { hasVariants } from "../../../support/variants.ts";
import { LabFixture } from "../../lab-fixture.ts";
import { faultsOf, measureRemap } from "../../measured-remap.ts";

const counts = { busy: 100, idle: 20 };

it("the measurement finds no fault if the order is correct", async () => {
  await using fixture = await LabFixture.start("order");
  expect(faultsOf(await measureRemap(fixture, fixture.client(), counts))).toEqual([]);
});

if (hasVariants)
  it("the measurement finds lost packets if source and gateways switch in the wrong order", async () => {
    // Every service preloads the swap, but only the coordinator has the swapped modules.
    const preload = `--import ${join(import.meta.dirname, "../../swap-order.ts")}`;
    await using fixture = await LabFixture.start("swapped", {}, { NODE_OPTIONS: preload });
    const measured = await measureRemap(fixture, fixture.client(), counts);
    expect(measured.remap.phase).toBe("draining");
    expect(faultsOf(measured).join("; ")).toMatch(/segments were lost/);
  });
