/** Incidents on a LAN in simulated time, with fixed seeds. */
import { expect, it } from "vitest";
import { reportOf } from "../control-plane/command.ts";
import { type RunResult, runSeed } from "../control-plane/run.ts";
import { badCables, cableFaults } from "./bad-cables.ts";
import { incidents, requests } from "./events.ts";
import { lanIncidents } from "./scenario.ts";

const seeds = 150;
const cableSeeds = 60;

it(`keeps one working holder and true reports with seeds 1 to ${seeds} (V8, W6, W8, W9, W13, X8, X9)`, {
  timeout: 900_000,
}, async () => {
  const results: RunResult[] = [];
  for (let seed = 1; seed <= seeds; seed++) results.push(await runSeed(seed, false, lanIncidents));
  expect(results.flatMap((result) => (result.violation ? reportOf(result, lanIncidents) : [])).join("\n\n")).toBe("");
  const seen = results.flatMap(({ events, remaps }) => Object.keys({ ...events, ...remaps }));
  expect(seen).toEqual(
    expect.arrayContaining([...Object.keys({ ...incidents, ...requests }), "by failover", "source-lost"]),
  );
});

it(`serves clients or names the bad cable, and moves no address to and fro, with seeds 1 to ${cableSeeds} (W6, W15)`, {
  timeout: 900_000,
}, async () => {
  const results: RunResult[] = [];
  for (let seed = 1; seed <= cableSeeds; seed++) results.push(await runSeed(seed, false, badCables));
  expect(results.flatMap((result) => (result.violation ? reportOf(result, badCables) : [])).join("\n\n")).toBe("");
  const seen = results.flatMap(({ events }) => Object.keys(events));
  expect(seen).toEqual(expect.arrayContaining([...Object.keys(cableFaults), "dead holder"]));
});
