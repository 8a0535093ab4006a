/** Faults of disks, of the store and of an autoscaling group in simulated time, with fixed seeds. */
import { beforeAll, describe, expect, it } from "vitest";
import { reportOf } from "../command.ts";
import { type RunResult, runSeed } from "../run.ts";
import { storageFaults } from "./faults.ts";
import { runReleased } from "./released.ts";
import { storage } from "./scenario.ts";

const seeds = 80;
const timeout = 900_000;

it(`serves clients and look-ups or names the cause, and heals, with seeds 1 to ${seeds} (B8, F16, L9, T17, W18, W19)`, {
  timeout,
}, async () => {
  const results: RunResult[] = [];
  for (let seed = 1; seed <= seeds; seed++) results.push(await runSeed(seed, false, storage));
  expect(results.flatMap((result) => (result.violation ? reportOf(result, storage) : [])).join("\n\n")).toBe("");
  const seen = results.flatMap(({ events, remaps }) => Object.keys({ ...events, ...remaps }));
  const variants = ["named standbys", "standby prefix", "snapshot", "restore", "emptied", "stopped-server"];
  const outcomes = ["named disk", "named address", "list that is behind", "lead given up", "by failover"];
  expect(seen).toEqual(expect.arrayContaining([...Object.keys(storageFaults), ...variants, ...outcomes]));
  for (const result of results.slice(0, 10)) expect(await runSeed(result.seed, false, storage)).toEqual(result);
});

describe("with the source of version 0.7.0", () => {
  let results: readonly RunResult[];

  beforeAll(async () => {
    // That version has no standby prefix, so a run that uses one shows nothing.
    results = (await runReleased("0.7.0", seeds)).filter(({ events }) => !("standby prefix" in events));
  }, timeout);

  it.each([
    ["a failover that ends with a replaced instance", /^outage: .* the leader has forgotten .* is healthy/],
    ["standbys that an old store lacks", /^outage: .* the store has lost writes, and the cluster is healthy/],
    ["lost events without a gap", /^T17: a connection of 203.0.113.11 has no event/],
    ["a wrong list on a stalled disk", /^unnamed cause: the disk of web-.* the list has .* is healthy/],
    ["a control host's disk that the status does not name", /^unnamed cause: the disk of c1 .* nobody leads/],
  ])("finds %s", (_fault, shows) => {
    const violations = results.flatMap(({ violation }) => (violation ? `${violation.rule}: ${violation.what}` : []));
    expect(violations).toContainEqual(expect.stringMatching(shows));
  });

  it("finds nothing on a slow disk, which that version handles", () => {
    const slow = results.filter(({ events }) => "slow-disk" in events);
    expect(new Set(slow.map(({ violation }) => violation))).toEqual(new Set([undefined]));
  });
});
