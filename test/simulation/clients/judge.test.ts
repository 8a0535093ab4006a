/** How often the judge of clients errs, in drawn worlds that have their own truth. A failure names its seeds. */
import { beforeAll, describe, expect, it } from "vitest";
import { type Ending, playDrain } from "./drain.ts";
import { loadReleasedJudge } from "./released-judge.ts";
import { drawWorld, type HostKind, type Truth, truthOf, type World } from "./world.ts";

type Trial = Ending & Truth & Pick<World, "seed" | "clientsPerSecond">;

function trialOf(world: World, play: (world: World) => Ending): Trial {
  const ending = play(world);
  return { seed: world.seed, clientsPerSecond: world.clientsPerSecond, ...ending, ...truthOf(world, ending.movedMs) };
}

const seedsOf = (trials: readonly Trial[]): number[] => trials.map(({ seed }) => seed);
const seedsUpTo = (length: number): number[] => Array.from({ length }, (_, index) => index + 1);

describe("over 5,000 seeds (V30)", () => {
  let broken: Trial[];
  let healthy: Trial[];
  beforeAll(() => {
    const trials = seedsUpTo(5_000).map((seed) => trialOf(drawWorld(seed), playDrain));
    [broken, healthy] = [trials.filter(({ isBroken }) => isBroken), trials.filter(({ isHealthy }) => isHealthy)];
    const undone = (some: Trial[]): string => `${some.filter(({ isUndone }) => isUndone).length} of ${some.length}`;
    console.log(`undone: ${undone(broken)} broken hosts, ${undone(healthy)} healthy ones`);
    expect(Math.min(broken.length, healthy.length)).toBeGreaterThan(1_500);
  });

  it("97 % of the drains to a broken host are undone, and none says served", () => {
    const missed = broken.filter(({ isUndone }) => !isUndone);
    expect(missed.length / broken.length, `seeds ${seedsOf(missed)}`).toBeLessThanOrEqual(0.03);
    expect(seedsOf(missed.filter(({ outcome }) => outcome === "served"))).toEqual([]);
  });

  it("with ten clients a second, the judge finds every broken host, and 99 % of them within 5 s", () => {
    const busy = broken.filter(({ clientsPerSecond }) => clientsPerSecond >= 10);
    expect(busy.length).toBeGreaterThan(500);
    expect(seedsOf(busy.filter(({ isUndone }) => !isUndone))).toEqual([]);
    const slow = busy.filter(({ tookMs }) => tookMs > 5_000);
    expect(slow.length / busy.length, `seeds ${seedsOf(slow)}`).toBeLessThanOrEqual(0.01);
  });

  it("at most 0.3 % of the drains to a healthy host are undone, and none without a failed attempt", () => {
    const undone = healthy.filter(({ isUndone }) => isUndone);
    expect(undone.length / healthy.length, `seeds ${seedsOf(undone)}`).toBeLessThanOrEqual(0.003);
    expect(seedsOf(undone.filter(({ failsNobody }) => failsNobody))).toEqual([]);
  });

  it("most drains to a healthy host are confirmed", () => {
    expect(healthy.filter(({ outcome }) => outcome === "served").length / healthy.length).toBeGreaterThan(0.8);
  });
});

describe("beside the judge of version 0.7.0", () => {
  let released: (world: World) => Ending;
  beforeAll(async () => {
    released = await loadReleasedJudge();
  });

  it.each<HostKind>([
    "closes without data",
    "admits only the monitor",
    "rejects",
    "is silent in UDP",
    "has banned the guesser",
  ])("only that version often misjudges a host that %s", (host) => {
    const isHarmless = host === "has banned the guesser";
    const worlds = seedsUpTo(400)
      .map((seed) => drawWorld(seed, host))
      .filter((world) => (isHarmless ? world.clientsPerSecond >= 5 && !world.isPrivate : truthOf(world, 0).isBroken))
      .filter(({ attempts }) => host !== "admits only the monitor" || attempts.some(({ kind }) => kind === "monitor"))
      .slice(0, 60);
    const errors = (play: (world: World) => Ending): number =>
      worlds.filter((world) => play(world).isUndone === isHarmless).length;
    const [then, now] = [errors(released), errors(playDrain)];
    console.log(`${host}: of ${worlds.length} drains, version 0.7.0 misjudges ${then}, and this one ${now}`);
    expect(then).toBeGreaterThanOrEqual(worlds.length / 5);
    expect(now).toBeLessThanOrEqual(worlds.length / 15);
  });
});
