import { describe, expect, it } from "vitest";
import { growthOf } from "../../soak/chaos/growth.ts";
import { endings } from "../../soak/chaos/moves.ts";
import { faultKinds, moments, planChaos, readSettings } from "../../soak/chaos/plan.ts";
import { sites } from "../../soak/chaos/sites.ts";

const kindsOf = <T>(values: readonly T[]): Set<T> => new Set(values);

describe.each(sites)("the chaos plan for the lab $name", (site) => {
  const { rounds, survivors } = planChaos(7, site, 1_000);
  const moves = rounds.flatMap((round) => round.moves);
  const faults = rounds.flatMap(({ fault }) => fault ?? []);

  it("follows from its seed, and begins with the plan of a shorter run", () => {
    const short = planChaos(7, site, 50).rounds;
    expect(short).toEqual(rounds.slice(0, short.length));
    expect(planChaos(8, site, 50).rounds).not.toEqual(short);
  });

  it("has enough remaps, with every ending, and every fault at every moment", () => {
    expect(moves.length).toBeGreaterThanOrEqual(1_000);
    expect(kindsOf(moves.map(({ ending }) => ending))).toEqual(kindsOf(endings));
    expect(kindsOf(faults.map(({ kind, moment }) => `${kind} ${moment}`)).size).toBe(
      faultKinds.length * moments.length,
    );
  });

  it("pauses its survivors, and never ends them", () => {
    const atSurvivors = faults.filter(({ kind, victims }) => kind !== "cut" && survivors.includes(victims[0] ?? ""));
    expect(kindsOf(atSurvivors.map(({ kind }) => kind))).toEqual(kindsOf(["pause"]));
  });

  it("uses the options of gateways only with gateways", () => {
    for (const { address, edge } of site.addresses) {
      const own = moves.filter((move) => move.address === address).flatMap(({ policy }) => Object.keys(policy));
      expect(["steer", "ports", "returnPath"].filter((name) => own.includes(name))).toHaveLength(
        edge === "gateways" ? 3 : 0,
      );
    }
  });
});

describe("the chaos run", () => {
  it("takes its seed and its length from the environment, and refuses other text than a number", () => {
    expect(readSettings({}, 5)).toEqual({ seed: 5, remaps: 40 });
    expect(readSettings({ CHAOS_SEED: "9", CHAOS_REMAPS: "30" }, 5)).toEqual({ seed: 9, remaps: 30 });
    expect(() => readSettings({ CHAOS_REMAPS: "many" }, 5)).toThrow("CHAOS_REMAPS=many");
  });

  it("lets a follower become the leader, and shards get their second copies, but no third", () => {
    const before = { coordinator1: { files: 45 }, coordinator2: { files: 30 }, store: { "flow consumers": 48 } };
    const after = { coordinator1: { files: 30 }, coordinator2: { files: 45 }, store: { "flow consumers": 64 } };
    const work = { remaps: 200, faults: 40 };
    expect(growthOf(before, after, work)).toEqual([]);
    expect(growthOf(before, { store: { "flow consumers": 65 } }, work)).toHaveLength(1);
  });

  it("reports a file or a key that each remap leaves behind, and a new kind of key", () => {
    const before = { agent: { files: 30, threads: 11 }, store: { "keys remap": 20 } };
    const work = { remaps: 200, faults: 40 };
    expect(growthOf(before, { agent: { files: 32, threads: 11 }, store: { "keys remap": 300 } }, work)).toEqual([]);
    const leaky = { agent: { files: 230, threads: 11 }, store: { "keys remap": 500, "keys other": 1 } };
    expect(growthOf(before, leaky, work).map((line) => line.split(" rose")[0])).toEqual([
      "agent: files",
      "store: keys remap",
      "store: keys other",
    ]);
  });
});
