/** Changes the phases of addresses under a flood. Sender and agent need a processor each, or no packet meets a transaction. */
import { describe, expect, it } from "vitest";
import { forms, type Phase } from "../../../../support/drain-states.ts";
import { flow, Site } from "../site.ts";

const rounds = 10;
/** Both addresses change together, part, and meet again in a group that exists and in a new one. */
const parting = (one: Phase, other: Phase, third: Phase): Phase[][] => [
  [one, one],
  [other, other],
  [one, other],
  [third, other],
  [third, third],
  [other, one],
];
const atTarget = parting("following", "draining", "dropping");

async function following(site: Site): Promise<void> {
  await site.apply("draining", "draining");
  await site.agent.call("follow", [1, 2], flow);
  expect(await site.passing("request", [1, 2])).toEqual([1, 2]);
}

function cycle(site: Site, steps: readonly Phase[][]): () => Promise<void> {
  const states = steps.map((phases) => site.stateOf(...phases));
  return () => site.agent.call("cycle", states, rounds);
}

describe.each(forms)("no packet of an address %s misses its rules (D49)", (form) => {
  it.each(["fast", "normal"])("on a target's %s path", async (path) => {
    await using site = await Site.start(form, 2, path === "fast");
    await following(site);
    expect(await site.flood("request", [1, 2], cycle(site, atTarget))).toMatchObject({ missed: 0 });
  });

  it("at a source, also when the address whose route it uses comes and goes", async () => {
    await using site = await Site.start(form, 3);
    await site.apply("switched", "switched", "switched");
    expect(await site.passing("reply", [2, 3])).toEqual([2, 3]);
    const steps: Phase[][] = [
      ["switched", "switched", "watched"],
      ["resting", "watched", "switched"],
      ["armed", "watched", "watched"],
      ["absent", "switched", "switched"],
    ];
    expect(await site.flood("reply", [2, 3], cycle(site, steps))).toMatchObject({ missed: 0 });
  });
});

it("control: packets miss their rules if one transaction adds chains and leads to them", async () => {
  await using site = await Site.start("behind gateways", 2, false);
  await following(site);
  await site.agent.call("joinTransactions");
  const missed = async (): Promise<number> => (await site.flood("request", [1, 2], cycle(site, atTarget))).missed;
  await expect.poll(missed, { timeout: 120_000 }).toBeGreaterThan(0);
});
