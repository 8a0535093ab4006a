/** Draws from a seed what happens: the hosts' traits, the acts, and the lives in each. Pure. */
import { Random } from "../../simulation/random.ts";
import { addressKinds } from "./address-kinds.ts";
import { type Disturbance, disturbances } from "./disturbances.ts";
import type { Traits } from "./site.ts";
import { type Life, lives } from "./truth/lives.ts";
import type { Path } from "./truth/scene.ts";

export interface PlannedLife {
  readonly life: Life;
  readonly path: Path;
  readonly number: number;
  readonly dice: Random;
  /** After the beginning of its act. */
  readonly startMs: number;
  /** A long life continues in the act with this index, `startMs` after its middle. */
  readonly laterAct: number;
}

export interface Act {
  readonly disturbance: Disturbance;
  readonly dice: Random;
  readonly lives: readonly PlannedLife[];
}

export interface Plan {
  readonly seed: number;
  readonly traits: Traits;
  /** These begin before baton has the address. */
  readonly elders: readonly PlannedLife[];
  readonly acts: readonly Act[];
}

const startMsMax = 3_000;
const copiesOfElders = 4;

export function drawPlan(seed: number): Plan {
  const random = new Random(seed);
  const traits: Traits = {
    kind: addressKinds[seed % addressKinds.length] ?? addressKinds[0],
    family: random.pick(["ipv4", "ipv6"]),
    hasContainers: random.chance(0.5),
    hasFirewall: random.chance(0.5),
  };
  const order = drawOrder(random);
  let number = 0;
  const cast = (rows: readonly Life[], act: number): PlannedLife[] =>
    rows.flatMap((life) =>
      life.paths
        .filter((path) => fits(life, path, traits, order[act]))
        .map((path) => ({
          life,
          path,
          number: number++,
          dice: random.fork(number),
          startMs: random.between(0, startMsMax),
          laterAct: Math.min(order.length - 1, act + 1 + random.below(order.length - 1 - act)),
        })),
    );
  const long = lives.filter(({ isLong }) => isLong);
  const elders = traits.kind.isOnHost ? Array.from({ length: copiesOfElders }, () => cast(long, -1)).flat() : [];
  const acts = order.map((disturbance, index) => ({
    disturbance,
    dice: random.fork(index),
    lives: cast(lives, index),
  }));
  return { seed, traits, elders, acts };
}

function fits(life: Life, path: Path, { kind, hasContainers }: Traits, disturbance: Disturbance | undefined): boolean {
  if (life.waitsForSocket && kind.keepsOnlySockets && disturbance?.concerns === "holder") return false;
  return path !== "container" || hasContainers;
}

/**
 * Each disturbance occurs, and one of them twice. The last concerns only entries: a restart or a move makes an agent list its
 * connections, which would hide a difference that lasts.
 */
function drawOrder(random: Random): readonly Disturbance[] {
  const last = random.pick(disturbances.filter(({ concerns }) => concerns === "entries")) ?? disturbances[0];
  const others = [...disturbances.filter((each) => each !== last), random.pick(disturbances)];
  return [...random.sample(others.length, others.length).flatMap((index) => others[index] ?? []), last];
}

export function describePlan({ seed, traits, acts }: Plan): string {
  const { kind, family, hasContainers, hasFirewall } = traits;
  const words = [kind.name, family, ...(hasContainers ? ["containers"] : []), ...(hasFirewall ? ["firewall"] : [])];
  return `seed ${seed} (${words.join(", ")}): ${acts.map(({ disturbance }) => disturbance.name).join(", ")}`;
}
