/** The parts of `npm run mutate` that decide its result. */
import { expect, it } from "vitest";
import { mutantsOf, sampleOf, withSwitches } from "../../mutation/mutants.ts";
import { findCatch } from "../../mutation/search.ts";
import { Switches } from "../../mutation/switches.ts";
import type { Outcome, Trial } from "../../mutation/trial.ts";

const source = {
  path: "a.ts",
  text: "(a, b) => { /* → */ let n = 1; if (a < b && (b)) n = Math.max(a, b) + n; return n; }",
};
const mutants = mutantsOf(source);

it("each switch makes its own fault, and a mutant counts as reached only if it would change a value", () => {
  const switches = new Switches();
  const run = new Function("mutation", `return ${withSwitches(source, mutants)}`)(switches);
  expect(run(2, 5)).toBe(6);
  const results = mutants.map(({ original, change }, index) => {
    switches.active = index;
    return [`${original} ${change}`, switches.reached.has(index), run(2, 5), run(3, 3)];
  });
  expect(results).toEqual([
    ["a < b && (b) is true", false, 6, 4],
    ["a < b && (b) is false", true, 1, 1],
    ["a < b is true", false, 6, 4],
    ["a < b has <=", false, 6, 4],
    ["b is true", false, 6, 1],
    ["n = Math.max(a, b) + n is left out", true, 1, 1],
    ["Math.max(a, b) + n has -", true, 4, 1],
    ["Math.max(a, b) has min", true, 3, 1],
  ]);
});

it("a seed decides the sample", () => {
  expect(new Set(sampleOf(mutants, 4, "1")).size).toBe(4);
  expect(sampleOf(mutants, 4, "1")).toEqual(sampleOf(mutants, 4, "1"));
  expect(sampleOf(mutants, 4, "1")).not.toEqual(sampleOf(mutants, 4, "2"));
});

it.each<[string, (trial: Trial) => boolean, string | undefined]>([
  ["the cheapest test that fails only with it", ({ mutant }) => mutant !== undefined, "quick"],
  ["no test that always fails", () => true, undefined],
  ["no test that fails without the others of its file", ({ tests }) => tests !== undefined, undefined],
])("a mutant is caught by %s", async (_what, fails, file) => {
  const run = async (trial: Trial): Promise<Outcome> => ({
    result: fails(trial) ? "failed" : "passed",
    tests: [],
    shared: [],
  });
  const test = { id: "1", reached: [0], elapsedMs: 0 };
  const tests = [
    { ...test, file: "slow", processorMs: 900 },
    { ...test, file: "quick", processorMs: 1 },
  ];
  expect((await findCatch({ run, stop: () => undefined }, 0, tests, Infinity))?.file).toBe(file);
});
