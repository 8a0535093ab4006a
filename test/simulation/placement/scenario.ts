/** What a placement scenario is, and the steps that all of them use. */
import type { Random } from "../random.ts";
import type { Checks } from "./checks.ts";
import type { SimulatedCluster, Wanted } from "./cluster.ts";

export interface Context {
  readonly cluster: SimulatedCluster;
  readonly checks: Checks;
  readonly random: Random;
  readonly figure: (what: string, value: string) => void;
}

export interface PlacementScenario {
  readonly name: string;
  readonly about: string;
  readonly wanted: (random: Random) => Wanted;
  readonly run: (context: Context) => void;
}

export const secondMs = 1_000;
export const minuteMs = 60 * secondMs;

export function pass({ cluster }: Context, ms: number): void {
  cluster.runUntil(cluster.nowMs + ms);
}

export function copiesOf({ cluster }: Context, name: string): number {
  return (cluster.current?.holders ?? []).filter((it) => [it.primary.name, it.standby?.name].includes(name)).length;
}
