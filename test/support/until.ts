/** Waiting for a condition in tests. */
import { setTimeout as delay } from "node:timers/promises";

const pollMs = { min: 50, max: 1_000 };

/** Waits until the condition holds. Fails after `withinMs`, with `what` in the message. */
export async function until(what: string, withinMs: number, condition: () => unknown): Promise<void> {
  const endMs = performance.now() + withinMs;
  for (;;) {
    const askedMs = performance.now();
    if (await condition()) return;
    if (performance.now() > endMs) throw new Error(`not within ${withinMs} ms: ${what}`);
    // A condition that starts programs would otherwise keep a processor busy.
    await delay(Math.min(pollMs.max, Math.max(pollMs.min, performance.now() - askedMs)));
  }
}

/** {@link until} with one limit for all waits of a file. */
export const untilWithin =
  (withinMs: number) =>
  (what: string, condition: () => unknown): Promise<void> =>
    until(what, withinMs, condition);
