/**
 * The chaos run: random remaps and faults under clients that check every byte. CHAOS_SEED repeats a plan, and CHAOS_REMAPS
 * sets its length.
 */
import { randomInt } from "node:crypto";
import { cpSync, mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, it, onTestFinished, vi } from "vitest";
import { fabricPrefixes } from "../../../services/lab/addresses.ts";
import { readCardWatch, startCardWatch } from "../../../services/lab/demo/watch.ts";
import { provider, strictKnobs } from "../../system/edges/provider.ts";
import { LabFixture } from "../../system/lab-fixture.ts";
import { isFull } from "../extent.ts";
import { readCounts, readKernels, withHeapProbe } from "./census.ts";
import { describeCounts, growthOf } from "./growth.ts";
import { describeRound, planChaos, type Round, readSettings } from "./plan.ts";
import { ChaosRun } from "./run.ts";
import { type Site, sites } from "./sites.ts";

const { seed, remaps } = readSettings(process.env, randomInt(1, 2 ** 31), isFull ? 200 : undefined);
const timeout = 900_000 + remaps * 30_000;
/** Services load code and open connections in the first rounds, so the first measurement follows them. */
const warmUpRounds = 5;
const measuredRoundsMin = 3;
/** Leaders remove old keys late, and NATS removes the consumers of dead processes late. */
const tidying = { timeout: 90_000, interval: 5_000 };

it.for(isFull ? sites : sites.slice(0, 1))(
  `$name: no connection breaks and nothing grows, with CHAOS_SEED=${seed}`,
  { timeout },
  async (site) => {
    say(`chaos in the lab "${site.name}": CHAOS_SEED=${seed} CHAOS_REMAPS=${remaps}`);
    vi.stubEnv("NODE_OPTIONS", withHeapProbe);
    onTestFinished(() => void vi.unstubAllEnvs());
    await using fixture = await LabFixture.start("chaos", site.options);
    // Addresses return to instances that still drain.
    if (site.options.edge === "cloud") await provider(fixture, { ...strictKnobs, windows: "ignored" });
    try {
      await runChaos(fixture, site);
    } catch (error) {
      const logs = mkdtempSync(join(tmpdir(), `baton-chaos-${seed}-`));
      cpSync(dirname(fixture.lab.directory.log("any")), logs, { recursive: true });
      say(`the run has failed: ${String(error)}\nthe logs of its services are in ${logs}`);
      throw error;
    }
  },
);

async function runChaos(fixture: LabFixture, site: Site): Promise<void> {
  const remapsMin = (warmUpRounds + measuredRoundsMin) * site.addresses.length;
  const { rounds, survivors } = planChaos(seed, site, Math.max(remapsMin, remaps * site.fraction));
  for (const fabric of fabricPrefixes) await startCardWatch(fixture.namespace("client1"), fabric);
  using run = new ChaosRun(fixture, site);
  const play = async (some: readonly Round[]): Promise<number> => {
    for (const round of some) {
      say(
        `${new Date().toISOString()} round ${rounds.indexOf(round) + 1} of ${rounds.length}\n${describeRound(round)}`,
      );
      await run.play(round);
    }
    await run.rest();
    return (await run.remaps()).length;
  };
  await run.addAddresses();
  const early = await play(rounds.slice(0, warmUpRounds));
  const [kernels, before] = [await readKernels(fixture), await readCounts(fixture)];

  const later = rounds.slice(warmUpRounds);
  const work = { remaps: (await play(later)) - early, faults: later.filter(({ fault }) => fault).length };
  const outcomes = Map.groupBy(await run.remaps(), ({ outcome }) => outcome);
  say(`outcomes: ${[...outcomes].map(([outcome, { length }]) => `${length} ${outcome}`).join(", ")}`);

  let after = before;
  const growth = async () => {
    after = await readCounts(fixture);
    return { kernels: await readKernels(fixture), risen: growthOf(before, after, work) };
  };
  try {
    await expect.poll(growth, tidying).toEqual({ kernels, risen: [] });
  } finally {
    say(`never restarted: ${survivors.join(", ")}\n${describeCounts(before, after)}`);
  }
  expect(await readCardWatch(fixture.namespace("client1"))).toMatchObject({ privateSource: 0 });
}

/** vitest may hold back the output of `console`, which is lost if the run is killed. */
function say(text: string): void {
  process.stdout.write(`${text}\n`);
}
