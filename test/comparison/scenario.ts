/** Draws a scenario from a seed, and says which scenarios are possible. Pure. */
import { createHash } from "node:crypto";
import { type EventName, events, type Standby } from "./events.ts";
import { type PairPlan, type TraitName, traits } from "./traits.ts";

export interface Scenario extends PairPlan {
  readonly events: readonly EventName[];
}

export const traitNames = Object.keys(traits) as readonly TraitName[];
export const eventNames = Object.keys(events) as readonly EventName[];
const traitChance = 0.17;
/** Most faults need connections at the old holder. */
const firstMoveChance = 0.6;
/** For an event that only an earlier event or a trait makes possible. */
const rareEventChance = 0.5;
const eventCount = 3;

/** Says why the scenario can't run, if so. */
export function objectionTo(scenario: Scenario): string | undefined {
  for (const name of scenario.traits) {
    const { group, excludes, needsInit, family = scenario.family } = traits[name];
    if (family !== scenario.family) return `${name} exists only in IPv${family}`;
    if (needsInit && !scenario.init) return `${name} needs --init`;
    const conflict =
      scenario.traits.find((second) => second !== name && traits[second].group === group) ??
      [...scenario.traits, ...scenario.events].find((second) => excludes?.includes(second));
    if (conflict !== undefined) return `${name} does not work with ${conflict}`;
  }
  let standby: Standby = "healthy";
  let isResting = scenario.keep === "planned";
  for (const [index, name] of scenario.events.entries()) {
    const { needs = ["healthy", "drained"], needsTrait, leaves, isLast, isPlanned } = events[name];
    if (!needs.includes(standby)) return `${name} can't happen while the standby is ${standby}`;
    if (isLast && index < scenario.events.length - 1) return `${name} must be the last event`;
    if (needsTrait !== undefined && !scenario.traits.some((trait) => trait === needsTrait))
      return `${name} needs ${needsTrait}`;
    const hiding = scenario.traits.find((trait) => traits[trait].hides === name);
    if (hiding !== undefined && !isResting) return `with ${hiding}, ${name} harms clients unless baton rests`;
    isResting &&= !isPlanned;
    standby = leaves ?? standby;
  }
  return undefined;
}

/** Each row has its own random number, so a new row changes only the scenarios that draw it. */
export function draw(seed: number, setUp: Pick<Scenario, "keep" | "init"> = {}): Scenario {
  const random = (key: string): number =>
    createHash("sha256").update(`${seed} ${key}`).digest().readUInt32BE() / 2 ** 32;
  const shuffled = <T extends string>(names: readonly T[], round: number): T[] =>
    names.toSorted((one, two) => random(`${round} ${one}`) - random(`${round} ${two}`));
  let scenario: Scenario = {
    ...setUp,
    family: random("family") < 0.5 ? 4 : 6,
    traits: [],
    events: random("first move") < firstMoveChance ? [setUp.init ? "drain" : "move"] : [],
  };
  const firstPossible = (candidates: readonly Scenario[]): Scenario =>
    candidates.find((candidate) => objectionTo(candidate) === undefined) ?? scenario;
  for (const name of shuffled(traitNames, 0))
    if (random(name) < traitChance) scenario = firstPossible([{ ...scenario, traits: [...scenario.traits, name] }]);
  // This event can't follow a drain.
  if (random("at rest") < rareEventChance) scenario = firstPossible([{ ...scenario, events: ["backend-fails"] }]);
  const drawn = eventNames.filter((name) => !events[name].isLast);
  for (let round = scenario.events.length; round < eventCount; round++) {
    const rare =
      random(`${round} rare`) < rareEventChance ? (["check-fails-in-upgrade", "resume", "backend-fails"] as const) : [];
    scenario = firstPossible(
      [...rare, ...shuffled(drawn, round)].map((name) => ({ ...scenario, events: [...scenario.events, name] })),
    );
  }
  return scenario;
}

/** The options of `npm run compare` that repeat the scenario. */
export function optionsOf(scenario: Scenario): string {
  const named = scenario.traits.length === 0 ? "" : ` --traits ${scenario.traits.join(",")}`;
  const keep = scenario.keep ? " --keep planned" : "";
  return `--family ${scenario.family}${named} --events ${scenario.events.join(",")}${scenario.init ? " --init" : keep}`;
}
