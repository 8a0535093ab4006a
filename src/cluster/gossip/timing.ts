/** The formulas of the protocol, as documented by memberlist. */

const msPerS = 1_000;

/** In clusters with more members than this, push/pull is less frequent. */
const pushPullScaleThreshold = 32;

/** Minimum duration of a suspicion: enough for its rumour to reach the suspect, and for a refutation to return. */
export function suspicionTimeoutMs(multiplier: number, members: number, probeIntervalMs: number): number {
  return multiplier * Math.max(1, Math.log10(Math.max(1, members))) * probeIntervalMs;
}

/**
 * Remaining time of a suspicion (Lifeguard's "dogpile"). The total time decreases from `maxMs` without confirmations to
 * `minMs` with `wanted` confirmations. Each confirmation counts less than the one before. At zero or less, the
 * suspicion expires.
 */
export function remainingSuspicionMs(
  confirmations: number,
  wanted: number,
  elapsedMs: number,
  minMs: number,
  maxMs: number,
): number {
  const share = wanted < 1 ? 1 : Math.log(confirmations + 1) / Math.log(wanted + 1);
  const rawS = maxMs / msPerS - share * (maxMs / msPerS - minMs / msPerS);
  return Math.max(Math.floor(rawS * msPerS), minMs) - elapsedMs;
}

/** Number of confirmations that reduce a suspicion to its minimum. 0 if the cluster has too few members to confirm. */
export function confirmationsWanted(suspicionMultiplier: number, members: number): number {
  const wanted = suspicionMultiplier - 2;
  return members - 2 < wanted ? 0 : Math.max(0, wanted);
}

/** How many times a member sends a rumour. */
export function retransmitLimit(multiplier: number, members: number): number {
  return multiplier * Math.ceil(Math.log10(members + 1));
}

export function pushPullIntervalMs(intervalMs: number, members: number): number {
  if (members <= pushPullScaleThreshold) return intervalMs;
  return (Math.ceil(Math.log2(members) - Math.log2(pushPullScaleThreshold)) + 1) * intervalMs;
}
