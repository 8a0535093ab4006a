/**
 * Random sequences of drains, resumes, Ctrl-C, repeats, shutdowns, cordons and changes of the leader, in a cluster with one broken host.
 * A failure prints its seed and its steps. PROPERTY_SEED=N begins with that seed.
 */
import { randomInt } from "node:crypto";
import { expect, test } from "vitest";
import { runSequence } from "./run.ts";

const given = process.env["PROPERTY_SEED"] ?? "1";
const firstSeed = given === "random" ? randomInt(1e9) : Number(given);
const seedsEach = 60;

test("in any sequence of commands, a cluster's success is true, and its undo restores the earlier state (V7, V14, V50, V51)", async () => {
  const seen = new Set<string>();
  for (let seed = firstSeed; seed < firstSeed + seedsEach; seed++) {
    const { outcomes, faults, log } = await runSequence(seed);
    expect(faults, log.join("\n")).toEqual([]);
    for (const outcome of outcomes) seen.add(outcome);
  }
  const wanted = [
    "drain success",
    "drain undone",
    "drain interrupted",
    "drain failure",
    "resume success",
    "resume undone",
  ];
  expect([...seen]).toEqual(expect.arrayContaining(wanted));
});

test.each(["an undo restores the holders", "an undo restores the cordon"])(
  "the sequences find that the undo at a leader of version 0.7.0 breaks the rule: %s",
  async (rule) => {
    const found = new Set<string>();
    for (let seed = 1; seed <= seedsEach && !found.has(rule); seed++)
      for (const fault of (await runSequence(seed, { lacksUndo: true })).faults) found.add(fault);
    expect([...found]).toContain(rule);
  },
);
