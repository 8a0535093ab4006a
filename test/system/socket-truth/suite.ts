/** Runs seeds at the same time in one lab, with a test for each. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Cluster, pairsMax } from "./cluster.ts";
import { describePlan, drawPlan, type Plan } from "./plan.ts";
import { type Outcome, Play } from "./play.ts";
import { Site } from "./site.ts";

const seedTimeoutMs = 600_000;
const failuresMax = 10;

/** `TRUTH_SEEDS`, such as `7` or `1,5-8`, replaces the usual seeds. */
export function chosenSeeds(usual: string): readonly number[] {
  const text = process.env["TRUTH_SEEDS"] || usual;
  return text.split(",").flatMap((range) => {
    const [, first, last = first] = /^\s*(\d+)(?:-(\d+))?\s*$/.exec(range) ?? [];
    const length = Number(last) - Number(first) + 1;
    if (!(length > 0)) throw new Error(`TRUTH_SEEDS=${text}: expected numbers and ranges, such as 1,5-8`);
    return Array.from({ length }, (_, step) => Number(first) + step);
  });
}

/** Keeps the evidence. Returns for each kind of difference the lives that have it, and the first example. */
function explain(site: Site, plan: Plan, outcome: Outcome): string {
  const directory = site.cluster.keepLogs();
  writeFileSync(join(directory, "seed.json"), JSON.stringify({ ...outcome, log: site.log }));
  const kinds = [...Map.groupBy(outcome.differences, ({ kind }) => kind)].map(([kind, all]) => {
    const lives = new Set(all.flatMap(({ life }) => life ?? []));
    return `${all.length} differences of the kind "${kind}", in: ${[...lives].join("; ")}\n  ${all[0]?.text}`;
  });
  const instances = site.instances.map(({ name }) => name).join(" and ");
  const evidence = `${directory} has the logs of ${instances}, and all differences in seed.json.`;
  return [describePlan(plan), ...outcome.failures.slice(0, failuresMax), ...kinds, evidence].join("\n");
}

async function check(site: Site, plan: Plan): Promise<void> {
  const repeat = `Repeat it with  TRUTH_SEEDS=${plan.seed} npx vitest run --project 'system*' socket-truth`;
  const outcome = await new Play(site, plan).run().catch((cause) => {
    throw new Error(`${describePlan(plan)}\n${cause}\nThe logs are in ${site.cluster.keepLogs()}.\n${repeat}`, {
      cause,
    });
  });
  if (outcome.differences.length + outcome.failures.length > 0)
    expect.fail(`${explain(site, plan, outcome)}\n${repeat}`);
  // The judge accepts each event without bytes. About half of the connections keep their tracking entries, and have them.
  const counted = outcome.reports.events.filter((event) => event.event === "closed" && event.bytesIn !== undefined);
  expect(counted.length, `events with bytes. ${repeat}`).toBeGreaterThan(site.log.connections.length / 4);
}

/** `theme`: letters that no other suite uses. */
export function testSeeds(theme: string, seeds: readonly number[]): void {
  for (let first = 0; first < seeds.length; first += pairsMax) {
    const plans = seeds.slice(first, first + pairsMax).map(drawPlan);
    describe(`a lab with the seeds ${plans.map(({ seed }) => seed).join(", ")}`, () => {
      let cluster: Cluster;
      beforeAll(async () => {
        cluster = await Cluster.start(`baton-t-${theme}`, plans.length);
        await cluster.removeAddresses();
        cluster.followEvents();
      });
      afterAll(() => cluster?.[Symbol.asyncDispose]());
      for (const [pair, plan] of plans.entries())
        it(`seed ${plan.seed}`, { concurrent: true, timeout: seedTimeoutMs }, async () => {
          await using site = new Site(cluster, pair, plan.traits);
          await check(site, plan);
        });
    });
  }
}
