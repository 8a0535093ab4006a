/**
 * Decides when an evacuation starts no further remap until earlier ones have ended (SPEC V11). Each open remap makes the steps
 * of the next one slower at the agents. Without a pause, the remaps of a slow host with many addresses would time out.
 */
import { type Evacuation, movesIn } from "../api/evacuation.ts";
import type { Remap } from "../api/remap.ts";

/** With fewer draining remaps, a slow step has another cause, and waiting would not help. */
export const drainingMin = 250;
/** The number of the newest remaps that count. Half of them must be slow. */
const sampleSize = 10;
/** By default, a phase times out after 10 s. */
const slowPhaseMs = 4_000;

export const throttleWarning =
  "the hosts are slow with so many open remaps, so the other addresses move when earlier remaps have ended";

interface Remaps {
  remap(id: string): Pick<Remap, "phaseAtMs"> | undefined;
}

export function isThrottled(evacuation: Evacuation, facts: Remaps): boolean {
  const draining = movesIn("draining", evacuation);
  if (evacuation.phase !== "moving" || draining.length < drainingMin || movesIn("waiting", evacuation).length === 0)
    return false;
  const newest = draining.slice(-sampleSize).flatMap(({ remap }) => facts.remap(remap ?? "") ?? []);
  return newest.filter(wasSlow).length >= sampleSize / 2;
}

function wasSlow({ phaseAtMs }: Pick<Remap, "phaseAtMs">): boolean {
  const { preparing = 0, arming = preparing, switching = arming } = phaseAtMs;
  return Math.max(arming - preparing, switching - arming) > slowPhaseMs;
}
