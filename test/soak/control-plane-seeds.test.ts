/** The simulation of the control plane with 100,000 seeds, or with as many as BATON_SIMULATION_SEEDS says. */
import { describe, expect, it } from "vitest";
import { reportOf } from "../simulation/control-plane/command.ts";
import { runSeed } from "../simulation/control-plane/run.ts";

const seeds = Number(process.env["BATON_SIMULATION_SEEDS"] ?? 100_000);
const partSeeds = 5_000;
const partTimeoutMs = 3_600_000;
/** Further failures of a part are only named by their seeds. */
const reportsMax = 3;

const parts = Array.from({ length: Math.ceil(seeds / partSeeds) }, (_, index) => ({
  first: index * partSeeds + 1,
  last: Math.min(seeds, (index + 1) * partSeeds),
}));

describe("the simulated control plane", () => {
  it.each(parts)(
    "keeps its invariants and comes to rest with seeds $first to $last",
    async ({ first, last }) => {
      const [failed, reports]: [number[], string[]] = [[], []];
      for (let seed = first; seed <= last; seed++) {
        const result = await runSeed(seed);
        if (result.violation !== undefined && failed.push(seed) <= reportsMax) reports.push(reportOf(result));
      }
      expect(failed, reports.join("\n\n")).toEqual([]);
    },
    partTimeoutMs,
  );
});
