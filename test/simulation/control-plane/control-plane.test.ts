/** The control plane in simulated time, with fixed seeds. docs/internals/simulation.md describes it. */
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
import { reportOf } from "./command.ts";
import { faults } from "./faults.ts";
import { type RunResult, runSeed } from "./run.ts";
import { workloads } from "./workloads.ts";

const seeds = 300;
/** Catches a run that hangs, also on a busy machine. */
const timeoutMs = 900_000;

function simulate(...args: readonly string[]): string {
  const main = join(repositoryRoot, "test/simulation/main.ts");
  return execFileSync(process.execPath, [main, "control-plane", ...args], { encoding: "utf8" });
}

describe("the simulated control plane", () => {
  it(
    `keeps its invariants and becomes healthy with seeds 1 to ${seeds}, which use every fault, request and edge`,
    async () => {
      const results: RunResult[] = [];
      for (let seed = 1; seed <= seeds; seed++) results.push(await runSeed(seed));
      expect(results.flatMap((result) => (result.violation ? reportOf(result) : [])).join("\n\n")).toBe("");
      const seen = new Set(results.flatMap(({ events, remaps }) => Object.keys({ ...events, ...remaps })));
      const remaps = ["at gateways", "at lan", "at routed", "at cloud", "by failover", "completed", "cut", "aborted"];
      const wanted = [...Object.keys(faults), ...Object.keys(workloads), ...remaps];
      expect(wanted.filter((name) => !seen.has(name))).toEqual([]);
    },
    timeoutMs,
  );

  it(
    "prints the same bytes for the same seed, whatever ran before in its process",
    async () => {
      const printed = simulate("--seed", "7", "--json");
      const [other, same] = simulate("--seed", "6", "--seeds", "2", "--json").split(/(?<=\n)/);
      expect(same).toBe(printed);
      expect(`${JSON.stringify(await runSeed(7))}\n`).toBe(printed);
      expect(JSON.parse(other ?? "").digest).not.toBe(JSON.parse(printed).digest);
    },
    timeoutMs,
  );
});
