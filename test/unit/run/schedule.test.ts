import { describe, expect, it } from "vitest";
import { runnerCommand } from "../../run/options.ts";
import { type Job, jobsOfShard, nextJob, predictedMs } from "../../run/schedule.ts";

const part = { name: "some" };
const job = (path: string, processors: number, durationMs = 100): Job => ({
  part,
  path,
  demand: { processorMs: processors * durationMs, durationMs },
});
const [heavy, medium, light] = [job("heavy", 1.2), job("medium", 0.5), job("light", 0.2)];

describe("the next file", () => {
  it("is the first whose demand fits into the share of the processors", () => {
    expect(nextJob([medium, light], [heavy], 2, 0.9)).toBe(medium);
    expect(nextJob([medium, light], [heavy], 2, 0.7)).toBe(light);
    expect(nextJob([light], [heavy, medium], 2, 0.9)).toBeUndefined();
  });

  it("runs by itself if it needs more than the machine has", () => {
    expect(nextJob([heavy, light], [], 1)).toBe(heavy);
    expect(nextJob([light], [heavy], 1)).toBeUndefined();
  });

  it("does not overtake one with priority, whose record can't reduce its processors", () => {
    const machine = { ...job("machine", 0.1), part: { name: "debian", processors: 1 } };
    expect(nextJob([machine, light], [heavy], 2)).toBeUndefined();
  });
});

describe("the predicted time", () => {
  const capacity = { processors: 2, share: 0.9, jobs: 4, jobsMax: 4 };

  it("grows with a smaller share, and with fewer files at once", () => {
    expect(predictedMs([heavy, medium], capacity)).toBe(100);
    expect(predictedMs([heavy, medium], { ...capacity, share: 0.7 })).toBe(200);
    expect(predictedMs([heavy, medium], { ...capacity, jobs: 1 })).toBe(200);
  });

  it("uses the part's assumption for files without a record", () => {
    const jobs = ["a", "b", "c", "d"].map((path) => ({ path, part: { ...part, assumedProcessors: 2 / 3 } }));
    const [one = 0, ...more] = [1, 3, 4].map((count) => predictedMs(jobs.slice(0, count), capacity));
    expect(more).toEqual([one, 2 * one]);
  });
});

describe("shards", () => {
  const split = (jobs: readonly Job[], count: number): string[][] =>
    Array.from({ length: count }, (_, n) => jobsOfShard(jobs, { index: n + 1, count }).map(({ path }) => path));

  it.each([1, 2, 3, 9])("have each file once, if there are %i", (count) => {
    const jobs = [heavy, light, medium, { part, path: "new" }];
    expect(split(jobs, count).flat().sort()).toEqual(["heavy", "light", "medium", "new"]);
  });

  it("are balanced by recorded times, and keep the order", () => {
    const jobs = [job("a", 1, 100), job("b", 1, 200), job("c", 1, 600), job("d", 1, 300)];
    expect(split(jobs, 2)).toEqual([["c"], ["a", "b", "d"]]);
  });

  it("count all processors for a file that runs alone", () => {
    expect(split([heavy, medium, job("x/alone/y", 0.1)], 2)).toEqual([["x/alone/y"], ["heavy", "medium"]]);
  });
});

it.each(["--shard=0/2", "--shard=3/2", "--shard=2", "--share=70", "--share=x"])("a runner refuses %s", (word) => {
  const command = runnerCommand("runner")
    .exitOverride()
    .configureOutput({ writeErr: () => {} });
  expect(() => command.parse([word], { from: "user" })).toThrow(/is invalid. Expected/);
});
