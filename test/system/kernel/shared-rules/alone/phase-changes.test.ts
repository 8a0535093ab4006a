/** Changes the phases of addresses under a flood. Sender and agent need a processor each, or no packet meets a transaction. */
import { describe, expect, it } from "vitest";
import { forms, type Phase } from "../../../../support/drain-states.ts";
import { flow, Site } from "../site.ts";

const rounds = 25;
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
/** With a single address, the hooks compare it and use no map. */
const otherComesAndGoes: Phase[][] = [
  ["absent", "draining"],
  ["following", "dropping"],
];

async function following(site: Site): Promise<void> {
  await site.apply("draining", "draining");
  await site.agent.call("follow", [1, 2], flow);
  expect(await site.passing("request", [1, 2])).toEqual([1, 2]);
  await site.agent.call("slowHooks");
}

/** A packet that misses its rules may still reach the owner, by the policy for unknown ones. It is then not counted as followed. */
async function missedAtTarget(
  site: Site,
  links = [1, 2],
  steps = atTarget,
): Promise<{ lost: number; uncounted: number }> {
  const followed = async (): Promise<number> => {
    const counts = await Promise.all(links.map((link) => site.agent.call("packets", "followed", link)));
    return counts.reduce((sum, packets) => sum + packets);
  };
  const before = await followed();
  const { sent, missed } = await site.flood("request", links, cycle(site, steps));
  return { lost: missed, uncounted: before + sent - (await followed()) };
}

function cycle(site: Site, steps: readonly Phase[][]): () => Promise<void> {
  const states = steps.map((phases) => site.stateOf(...phases));
  return () => site.agent.call("cycle", states, rounds);
}

describe.each(forms)("no packet of an address %s misses its rules (D49)", (form) => {
  it.each(["fast", "normal"])("on a target's %s path", async (path) => {
    await using site = await Site.start(form, 2, path === "fast");
    await following(site);
    expect(await missedAtTarget(site)).toEqual({ lost: 0, uncounted: 0 });
    expect(await missedAtTarget(site, [2], otherComesAndGoes)).toEqual({ lost: 0, uncounted: 0 });
  });

  it("at a source, also when the address whose route it uses comes and goes", async () => {
    await using site = await Site.start(form, 3);
    await site.apply("switched", "switched", "switched");
    expect(await site.passing("reply", [2, 3])).toEqual([2, 3]);
    await site.agent.call("slowHooks");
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
  // On a busy machine, sender and agent seldom run at the same moment.
  let uncounted = 0;
  for (let attempt = 0; attempt < 30 && uncounted === 0; attempt++) ({ uncounted } = await missedAtTarget(site));
  expect(uncounted).toBeGreaterThan(0);
});
