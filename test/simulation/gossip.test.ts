/** Runs gossip scenarios in simulated time with a few seeds. `npm run soak` runs them at full size. */
import { describe, expect, test } from "vitest";
import { lanConfig } from "../../src/cluster/gossip/config.ts";
import { median, runSeeds, seedsTo, violationsOf } from "./repeated.ts";
import type { RunResult } from "./result.ts";
import { type RunOptions, runScenario } from "./run.ts";
import type { Scenario } from "./scenario.ts";
import { scenarioNamed, scenarios } from "./scenarios.ts";
import { processorMs } from "./stopwatch.ts";

const timeoutMs = 600_000;
const secondMs = 1_000;
/** Maximum simulated time of a run. */
const longestMs = 420 * secondMs;

function scenario(name: string): Scenario {
  const found = scenarioNamed(name);
  if (found === undefined) throw new Error(`no scenario ${name}`);
  return found;
}

function run(name: string, options: RunOptions): RunResult {
  return runScenario(scenario(name), options, processorMs);
}

function sum(results: readonly RunResult[], count: (result: RunResult) => number): number {
  return results.reduce((total, result) => total + count(result), 0);
}

describe("a simulated cluster", { timeout: timeoutMs }, () => {
  test("behaves identically for the same seed, and differently for another", () => {
    const figures = (seed: number): unknown => {
      const { elapsedMs: _, speed: __, replay: ___, ...repeatable } = run("churn", { seed, durationMs: 60 * secondMs });
      return { ...repeatable, seed: 0 };
    };
    expect(figures(1)).toEqual(figures(1));
    expect(figures(1)).not.toEqual(figures(2));
  });

  const quick = scenarios.filter(({ name }) => !["crash", "partition", "held-up"].includes(name));
  test.each(quick.map(({ name }) => name))("keeps every invariant in the scenario %s", (name) => {
    const durationMs = Math.min(longestMs, scenario(name).durationMs);
    expect(violationsOf(runSeeds(scenario(name), seedsTo(1), { durationMs }, processorMs))).toEqual([]);
  });

  test("suspects a crashed node within 2 s, and every node knows within 3 s after the first confirmation", () => {
    const results = runSeeds(scenario("crash"), seedsTo(2), { nodes: 300, durationMs: 40 * secondMs }, processorMs);
    expect(violationsOf(results)).toEqual([]);
    expect(median(results.flatMap(({ suspectedMs }) => suspectedMs?.values ?? []))).toBeLessThanOrEqual(2 * secondMs);
    for (const { crashes, disseminatedMs } of results) {
      expect(disseminatedMs?.values).toHaveLength(crashes);
      expect(disseminatedMs?.max).toBeLessThanOrEqual(3 * secondMs);
    }
  });

  test("sends about as many bytes per node in a cluster that is ten times larger", () => {
    const bytesOf = (nodes: number): number =>
      run("quiet", { seed: 1, nodes, durationMs: 60 * secondMs }).traffic.bytes;
    expect(bytesOf(1_000) / bytesOf(100)).toBeLessThanOrEqual(1.1);
  });

  test("converges within a minute after a partition of half an hour", () => {
    const { violations, convergedMs } = run("partition", { seed: 1, nodes: 40 });
    expect(violations).toEqual([]);
    expect(convergedMs).toBeLessThanOrEqual(60 * secondMs);
  });

  test("declares frozen members dead fifty times less often with Lifeguard than without", () => {
    const deaths = (lifeguard: boolean): number => {
      const results = runSeeds(scenario("frozen"), seedsTo(2), { lifeguard, durationMs: 120 * secondMs }, processorMs);
      return sum(results, ({ livingDeclaredDead }) => livingDeclaredDead);
    };
    expect(deaths(false)).toBeGreaterThan(50 * Math.max(1, deaths(true)));
  });

  test("accepts wrong accusations by members that receive nothing fifty times less often with Lifeguard than without", () => {
    const deaths = (lifeguard: boolean): number =>
      run("held-up", { seed: 1, lifeguard, durationMs: 120 * secondMs }).falsePositives;
    expect(deaths(false)).toBeGreaterThan(50 * Math.max(1, deaths(true)));
  });
});

/**
 * Each test fails if the gossip machine lacks the rule in its name. The result without the rule is given in
 * parentheses.
 */
describe("the effect of a rule", { timeout: timeoutMs }, () => {
  const suspicionsOf = (name: string, options: RunOptions): number => run(name, options).suspicions;

  test("gossip to the dead: the cluster converges within 15 s after a partition of 10 s (without it 40 s)", () => {
    const results = runSeeds(scenario("short-partition"), seedsTo(3), {}, processorMs);
    expect(median(results.map(({ convergedMs }) => convergedMs ?? Infinity))).toBeLessThanOrEqual(15 * secondMs);
  });

  test("awareness: a member that receives nothing accuses few others (without it five times more)", () => {
    expect(suspicionsOf("held-up", { seed: 1, durationMs: 200 * secondMs })).toBeLessThan(25_000);
  });

  test("indirect probes: with 5% loss in each direction, few members are suspected (without them a hundred times more)", () => {
    expect(suspicionsOf("lossy", { seed: 1 })).toBeLessThan(3_000);
  });

  test("announcement after a freeze: at most one frozen member is declared dead (without it hundreds)", () => {
    const { livingDeclaredDead } = run("frozen", { seed: 1, durationMs: 200 * secondMs });
    expect(livingDeclaredDead).toBeLessThanOrEqual(1);
  });
});

describe("a violated invariant", { timeout: timeoutMs }, () => {
  test("is reported with the command that repeats the run", () => {
    const unreliable = { ...lanConfig, indirectProbes: 0, streamFallback: false, suspicionMultiplier: 0.1 };
    const { violations, replay } = run("lossy", { seed: 3, nodes: 50, config: unreliable });
    expect(violations.join("\n")).toMatch(/healthy nodes declared healthy nodes dead \d+ times: node-\d+ by node-\d+/);
    expect(replay).toBe("npm run simulate -- gossip --scenario lossy --seed 3 --nodes 50");
  });

  test("is reported if crashes are not noticed because no member probes", () => {
    const withoutProbes = { ...lanConfig, probeIntervalMs: 3_600_000 };
    const { violations } = run("crash", { seed: 1, nodes: 20, config: withoutProbes });
    expect(violations.join("\n")).toMatch(/the crash of node-\d+ is not known to every node/);
    expect(violations.join("\n")).toMatch(/beliefs converged after Infinity ms; wrong: node-\d+ about node-\d+/);
  });
});
