/** Divides the time that a host has before its shutdown. */

/** For the last resets, and in a cluster for the switch and the end of the remaps. */
const reserveMs = 5_000;
const cutShare = 0.2;
const cutMaxMs = 30_000;

/** A gradual cut that begins at `deadlineMs`, and ends before the limit. */
export function cutWithin(limitMs: number): { readonly deadlineMs: number; readonly cutOverMs: number } {
  const usableMs = Math.max(0, limitMs - reserveMs);
  const cutOverMs = Math.min(cutMaxMs, Math.floor(usableMs * cutShare));
  return { deadlineMs: usableMs - cutOverMs, cutOverMs };
}
