/**
 * Runs placement scenarios in simulated time with a single seed. `npm run simulate -- placement --seeds N` runs them
 * with more.
 */
import { describe, expect, test } from "vitest";
import { Random } from "../random.ts";
import { SimulatedCluster } from "./cluster.ts";
import { Content } from "./content.ts";
import { runPlacement } from "./run.ts";
import type { PlacementScenario } from "./scenario.ts";
import { placementScenarios } from "./scenarios.ts";

function scenario(name: string): PlacementScenario {
  const found = placementScenarios.find((it) => it.name === name);
  if (found === undefined) throw new Error(`no scenario ${name}`);
  return found;
}

/** These two take a minute. The soak's part `figures` runs every scenario. */
const quick = placementScenarios.filter(({ name }) => !["buckets", "questions"].includes(name));

describe("the placement of shards", { timeout: 600_000 }, () => {
  test.each(quick)("keeps every invariant in the scenario $name: $about", (it) => {
    const { violations, replay } = runPlacement(it, 1);
    expect(violations, replay).toEqual([]);
  });

  test("behaves identically for the same seed, and differently for another", () => {
    const figures = (seed: number) => {
      const { replay: _, seed: __, ...rest } = runPlacement(scenario("growth"), seed);
      return rest;
    };
    expect(figures(1)).toEqual(figures(1));
    expect(figures(1)).not.toEqual(figures(2));
  });

  test("reports a violated invariant with the command that repeats the run", () => {
    const busy = scenario("busy");
    const idle: PlacementScenario = { ...busy, wanted: (random) => ({ ...busy.wanted(random), costOf: () => 0 }) };
    const { violations, replay } = runPlacement(idle, 3);
    expect(violations.join("\n")).toMatch(/m2 handed over no shards within 600 s/);
    expect(replay).toBe("npm run simulate -- placement --scenario busy --seed 3");
  });

  test.each([
    { what: "all requests for snapshots are lost", lossOfRequests: 1, isEqual: false },
    { what: "most requests for snapshots are lost", lossOfRequests: 0.8, isEqual: true },
  ])("has the same content as the oracle after lost messages if $what: $isEqual", ({ lossOfRequests, isEqual }) => {
    const random = new Random(5);
    const cluster = new SimulatedCluster({ shards: 4, loss: 0, deviation: 0, costOf: () => 0.01 }, random.fork(1));
    const content = new Content(cluster, 4, random.fork(2), { lossOfRequests });
    cluster.copies = content;
    cluster.join("m1", "north");
    cluster.runUntil(180_000);
    content.quiet();
    cluster.runUntil(300_000);
    expect(content.flows).toBeGreaterThan(100);
    expect(content.lost).toBeGreaterThan(0);
    expect(content.faults().length === 0).toBe(isEqual);
  });
});
