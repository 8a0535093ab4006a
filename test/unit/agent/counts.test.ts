import { Registry } from "prom-client";
import { expect, test } from "vitest";
import { registerCount } from "../../../src/agent/counts.ts";

test("a count is a counter with the suffix _total, and still a gauge with the name of version 0.1.0", async () => {
  const registry = new Registry();
  let count = 0;
  registerCount(registry, "events", "Events.", () => count);
  for (count of [3, 5])
    expect(await registry.getMetricsAsJSON()).toMatchObject([
      { name: "baton_agent_events_total", type: "counter", values: [{ value: count }] },
      { name: "baton_agent_events", type: "gauge", values: [{ value: count }] },
    ]);
});
