/** The plan of a chaos run follows from its seed: rounds in which some addresses move at once, with one fault at most. Pure. */
import { areNeighbours } from "../../../services/lab/cut.ts";
import { defaultOptions } from "../../../services/lab/options.ts";
import { hostsOf, type LabPlan, planLab } from "../../../services/lab/plan.ts";
import { Random } from "../../simulation/random.ts";
import { drawMove, type Move, pick } from "./moves.ts";
import type { Site } from "./sites.ts";

/** `request`: the remaps are accepted. `drain`: all of them drain. `end`: their drains are about to end. */
export const moments = ["request", "drain", "end"] as const;
export type Moment = (typeof moments)[number];

export const faultKinds = ["kill", "stop", "pause", "cut"] as const;

export interface Fault {
  readonly kind: (typeof faultKinds)[number];
  /** One service, or the two hosts of a cut. */
  readonly victims: readonly string[];
  readonly moment: Moment;
  /** Time from the moment to the fault. */
  readonly delayMs: number;
  readonly durationMs: number;
}

export interface Round {
  readonly moves: readonly Move[];
  readonly fault?: Fault;
}

export interface ChaosPlan {
  /** One service of each kind that the run never ends. A restart would hide the growth of a process. */
  readonly survivors: readonly string[];
  readonly rounds: readonly Round[];
}

export const measuredKinds: readonly string[] = ["agent", "gateway", "tracker", "coordinator"];
const moveChance = 0.85;
const faultChance = 0.6;
const delayMeanMs = 150;
/** Longer than a coordinator's lease, and shorter than the clients' time limits. */
const durationMaxMs = 5_000;

/** A plan with fewer remaps is the beginning of a longer one with the same seed. */
export function planChaos(seed: number, site: Site, remaps: number): ChaosPlan {
  const random = new Random(seed);
  const lab = planLab({ ...defaultOptions, ...site.options });
  const survivors = measuredKinds.flatMap((kind) => {
    const names = lab.services.filter((service) => service.kind === kind).map(({ name }) => name);
    return names.length === 0 ? [] : [pick(random, names)];
  });
  const rounds: Round[] = [];
  for (let planned = 0; planned < remaps;) {
    const moving = site.addresses.filter(() => random.chance(moveChance));
    const moves = moving.map((address) => drawMove(random, address, hostsOf(lab, "instance").length));
    if (moves.length === 0) continue;
    rounds.push({ moves, ...(random.chance(faultChance) && { fault: drawFault(random, lab, survivors) }) });
    planned += moves.length;
  }
  return { survivors, rounds };
}

function drawFault(random: Random, lab: LabPlan, survivors: readonly string[]): Fault {
  const kind = pick(random, ["kill", "pause", "cut", ...faultKinds]);
  const services = lab.services
    .filter((service) => [...measuredKinds, "nats"].includes(service.kind))
    .filter(({ name }) => kind === "pause" || !survivors.includes(name));
  return {
    kind,
    victims: kind === "cut" ? pick(random, links(lab)) : [pick(random, services).name],
    moment: pick(random, ["request", ...moments]),
    delayMs: Math.round(random.exponential(delayMeanMs)),
    durationMs: random.below(durationMaxMs),
  };
}

function links({ hosts }: LabPlan): readonly (readonly string[])[] {
  return hosts.flatMap((one, index) =>
    hosts
      .slice(index + 1)
      .filter((other) => areNeighbours(one, other))
      .map((other) => [one.name, other.name]),
  );
}

export function describeRound({ moves, fault }: Round): string {
  const lines = moves.map(
    ({ address, hops, policy, hasDatagrams, ending }) =>
      `${address} +${hops}, ${ending}${hasDatagrams ? ", with UDP" : ""}: ${JSON.stringify(policy)}`,
  );
  if (fault !== undefined) {
    const { kind, victims, moment, delayMs, durationMs } = fault;
    lines.push(`${kind} ${victims.join(" ")} ${delayMs} ms after "${moment}", for ${durationMs} ms`);
  }
  return lines.map((line) => `  ${line}`).join("\n");
}

/** Reads CHAOS_SEED and CHAOS_REMAPS. Throws if one of them is not a whole number. */
export function readSettings(
  environment: NodeJS.ProcessEnv,
  randomSeed: number,
  remaps = 40,
): { readonly seed: number; readonly remaps: number } {
  const read = (name: string, fallback: number): number => {
    const text = environment[name] || String(fallback);
    if (!/^[1-9]\d{0,14}$/.test(text)) throw new Error(`${name}=${text}: expected a whole number above 0`);
    return Number(text);
  };
  return { seed: read("CHAOS_SEED", randomSeed), remaps: read("CHAOS_REMAPS", remaps) };
}
