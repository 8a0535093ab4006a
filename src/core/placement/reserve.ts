/**
 * Decides whether a reserve tracker holds shards. When the instances host the shards, the trackers of the control hosts become
 * reserves: they hold shards only while too few instances can.
 */
import { type Candidate, hostOf, replacesOthers, sharesHost } from "./candidate.ts";
import type { Situation } from "./situation.ts";

const copiesPerShard = 2;

/** Returns the candidates with each reserve as `ready` if it is needed, and otherwise as `draining`. */
export function resolveReserves({ candidates, loads, nowMs, policy }: Situation): readonly Candidate[] {
  const usable = candidates.filter(({ hosting, fault }) => replacesOthers(hosting) && fault === undefined);
  const available = usable.filter(({ name, hosting, isOnTrial }) => {
    const lastSheddingMs = loads.members.get(name)?.lastSheddingMs ?? Number.NEGATIVE_INFINITY;
    return hosting === "ready" && !isOnTrial && nowMs - lastSheddingMs >= policy.calmMs;
  });
  const hosts = new Set(available.map(hostOf));
  // A second tracker on a host is of use only if no other host can have the second copies.
  const isNeeded = (reserve: Candidate): boolean =>
    hosts.has(hostOf(reserve))
      ? available.length < copiesPerShard && usable.every((other) => sharesHost(other, reserve))
      : hosts.size < copiesPerShard;
  return candidates.map((candidate) =>
    candidate.hosting === "reserve" ? { ...candidate, hosting: isNeeded(candidate) ? "ready" : "draining" } : candidate,
  );
}

export function isReserve({ candidates }: Situation, name: string): boolean {
  return candidates.some((candidate) => candidate.name === name && candidate.hosting === "reserve");
}
