/** Broken paths between running hosts in simulated time, with fixed seeds. */
import { expect, it } from "vitest";
import { reportOf } from "../command.ts";
import { type RunResult, runSeed } from "../run.ts";
import { pathFaults } from "./faults.ts";
import { brokenPaths } from "./scenario.ts";

const seeds = 80;

it(`serves clients and look-ups or names the cause, and heals, with seeds 1 to ${seeds} (M16)`, {
  timeout: 900_000,
}, async () => {
  const results: RunResult[] = [];
  for (let seed = 1; seed <= seeds; seed++) results.push(await runSeed(seed, false, brokenPaths));
  expect(results.flatMap((result) => (result.violation ? reportOf(result, brokenPaths) : [])).join("\n\n")).toBe("");
  const seen = results.flatMap(({ events, remaps }) => Object.keys({ ...events, ...remaps }));
  expect(seen).toEqual(expect.arrayContaining([...Object.keys(pathFaults), "named", "by failover"]));
});
