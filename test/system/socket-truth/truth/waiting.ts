/** Waits for sockets, and keeps steps apart that must not overlap. */
import { setTimeout as delay } from "node:timers/promises";

/** Longer than six retransmissions take. */
const stepMs = 40_000;
const pollMs = { min: 1, max: 50 };

/** Returns whether the condition has held within the time. */
export async function holdsWithin(limitMs: number, condition: () => unknown): Promise<boolean> {
  const beganMs = performance.now();
  while (!condition()) {
    const waitedMs = performance.now() - beganMs;
    if (waitedMs > limitMs) return false;
    await delay(Math.min(pollMs.max, Math.max(pollMs.min, waitedMs / 4)));
  }
  return true;
}

export async function waitFor(what: string, condition: () => unknown): Promise<void> {
  if (!(await holdsWithin(stepMs, condition))) throw new Error(`not within ${stepMs} ms: ${what}`);
}

/** Many steps may be inside at once. A change waits until none is, and new steps wait for the change. */
export class Gate {
  #inside = 0;
  #isChanging = false;

  async step<T>(act: () => Promise<T>): Promise<T> {
    while (this.#isChanging) await delay(pollMs.max);
    this.#inside++;
    try {
      return await act();
    } finally {
      this.#inside--;
    }
  }

  async change(act: () => void | Promise<void>): Promise<void> {
    this.#isChanging = true;
    try {
      await waitFor("the end of all steps", () => this.#inside === 0);
      await act();
    } finally {
      this.#isChanging = false;
    }
  }
}
