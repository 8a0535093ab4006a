/** The beginning of a drain whose source counts its connections late, at a real coordinator in simulated time. */
import { expect, test } from "vitest";
import { hasReached } from "../../../src/core/api/goal.ts";
import type { DrainReport } from "../../../src/core/node/status.ts";
import { publicA } from "../../support/fake-cluster.ts";
import { SimulatedCluster } from "../../support/simulated-cluster.ts";
import { remapRequest } from "../../support/simulated-requests.ts";

test.each<[string, (report: DrainReport) => DrainReport[]]>([
  ["no report", () => []],
  ["a report from before the switch", ({ atSwitch: _atSwitch, ...report }) => [report]],
])("with %s, the count is unknown, has no sample, and callers wait for it (W9)", async (_, early) => {
  using cluster = new SimulatedCluster({ instances: 2 });
  await cluster.leader();
  await cluster.clock.advance(100);
  await cluster.ask((leader) => leader.addAddress({ address: publicA, instance: "vm-a" }, "test"));
  const source = cluster.node("vm-a");
  source.flows.set(publicA, 20);
  source.alterDrain = early;
  const { id } = await cluster.ask((leader) => leader.createRemap(remapRequest(publicA, "vm-b")));
  const later = async () => {
    source.report();
    await cluster.clock.advance(2_000);
    return await cluster.ask((leader) => leader.getRemap(id));
  };
  const uncounted = await later();
  expect(uncounted).toMatchObject({ phase: "draining", flowsUnknown: true });
  expect(uncounted.samples).toBeUndefined();
  expect(hasReached(uncounted, "draining")).toBe(false);
  expect(hasReached({ ...uncounted, failover: "vm-a is dead" }, "draining")).toBe(true);
  source.alterDrain = (report) => [report];
  const counted = await later();
  expect(counted.samples).toMatchObject([{ remaining: 20 }]);
  expect(hasReached(counted, "draining")).toBe(true);
});
