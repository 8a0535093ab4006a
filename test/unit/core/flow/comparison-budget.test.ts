import { expect, it } from "vitest";
import { ComparisonBudget, comparisonLimits } from "../../../../src/core/flow/comparison-budget.ts";

it.each([
  ["is at least 5 s", 1, 0, 5_000],
  ["keeps the scans to 1 % of a processor", 100, 0, 10_000],
  ["is at most 20 s with few flows", 1_000, 10, 20_000],
  ["is at most 2 ms for each of many flows", 1_000, 30_000, 60_000],
  ["never lets the scans exceed 10 %", 5_000, 10, 50_000],
])("the pause after a scan %s", (_, costMs, flows, pauseMs) => {
  const budget = new ComparisonBudget(comparisonLimits.sockets);
  expect(budget.dueMs).toBeLessThan(0);
  budget.spend(costMs, flows, 7);
  expect(budget.dueMs).toBe(7 + pauseMs);
});
