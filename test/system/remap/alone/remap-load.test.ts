/** A remap under load, judged by captures at both ends. `npm run bench -- switch` measures its times. */
import { expect, it } from "vitest";
import { LabFixture } from "../../lab-fixture.ts";
import { faultsOf, measureRemap } from "../../measured-remap.ts";

const counts = { busy: 500, idle: 500 };

it("a remap with 1,000 connections, half of them busy, loses no packet, breaks no connection and leaks no private source", async () => {
  await using fixture = await LabFixture.start("load");
  const measured = await measureRemap(fixture, fixture.client(), counts);
  expect(measured.delays.length).toBeGreaterThanOrEqual(counts.busy);
  expect(faultsOf(measured)).toEqual([]);
  for (const kind of measured.kinds)
    expect(kind).toMatchObject({ states: { open: kind.count }, servers: { "vm-a": kind.count } });
});
