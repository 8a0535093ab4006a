/**
 * How much time has certainly passed, for decisions that can't be undone. A running cluster renews certificates every ten
 * days. A much longer gap between two of their dates may be the step of a wrong clock, so it counts only in part. Pure.
 */

const dayMs = 86_400_000;
/** Less than the 20 days that the certificate of a running node has left. */
const gapMaxMs = 15 * dayMs;

/** Returns the time that has certainly passed since a date. `issuedAtMs`: the dates of all known certificates. */
export function runningTime(issuedAtMs: readonly number[], nowMs: number): (sinceMs: number) => number {
  const days = new Set(issuedAtMs.filter((atMs) => atMs < nowMs).map((atMs) => atMs - (atMs % dayMs)));
  const dates = [...days, nowMs].sort((a, b) => a - b);
  return (sinceMs) => {
    const later = dates.filter((atMs) => atMs > sinceMs);
    return later.reduce((sum, atMs, index) => sum + Math.min(gapMaxMs, atMs - (later[index - 1] ?? sinceMs)), 0);
  };
}
