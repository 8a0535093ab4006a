/** Divides the time that a host has before its shutdown. */

/** For the last resets, and in a cluster for the switch and the end of the remaps. */
const reserveMs = 5_000;
const cutShare = 0.2;
const cutMaxMs = 30_000;

/**
 * A gradual cut that begins at `deadlineMs`, and ends before the limit.
 * @param startMs how long the command took to start. A host that is slow at that needs longer for the last resets, too.
 */
export function cutWithin(limitMs: number, startMs = 0): { readonly deadlineMs: number; readonly cutOverMs: number } {
  const usableMs = Math.max(0, limitMs - Math.max(reserveMs, startMs));
  const cutOverMs = Math.min(cutMaxMs, Math.floor(usableMs * cutShare));
  return { deadlineMs: usableMs - cutOverMs, cutOverMs };
}
