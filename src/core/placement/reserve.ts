/**
 * Decides whether a reserve tracker holds shards. When the instances host the shards, the trackers of the control hosts become
 * reserves: they hold shards only while too few instances can.
 */
import type { Candidate } from "./candidate.ts";
import type { Situation } from "./situation.ts";

const copiesPerShard = 2;

/** Returns the candidates with each reserve as `ready` if it is needed, and otherwise as `draining`. */
export function resolveReserves({ candidates, loads, nowMs, policy }: Situation): readonly Candidate[] {
  const available = candidates.filter(({ name, hosting }) => {
    const lastSheddingMs = loads.members.get(name)?.lastSheddingMs ?? Number.NEGATIVE_INFINITY;
    return hosting === "ready" && nowMs - lastSheddingMs >= policy.calmMs;
  });
  const hosting = available.length < copiesPerShard ? "ready" : "draining";
  return candidates.map((candidate) => (candidate.hosting === "reserve" ? { ...candidate, hosting } : candidate));
}

export function isReserve({ candidates }: Situation, name: string): boolean {
  return candidates.some((candidate) => candidate.name === name && candidate.hosting === "reserve");
}
