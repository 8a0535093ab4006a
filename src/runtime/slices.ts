/** Long loops in slices, so that other work of the event loop runs in between. */
import { type Clock, nextTurn, systemClock } from "./clock.ts";

export interface SliceOptions {
  /** Length of a slice. The item that exceeds it is still processed. */
  readonly sliceMs: number;
  /** Number of items between two checks of the time. */
  readonly itemsPerLook?: number;
  readonly clock?: Clock;
  readonly signal?: AbortSignal;
}

/** Options for code that takes its clock as an argument. */
export type Slices = SliceOptions & { readonly clock: Clock; readonly signal: AbortSignal };

/** Calls `visit` for each item. The iterable must tolerate pauses between its items. */
export async function eachInSlices<T>(
  items: Iterable<T>,
  visit: (item: T) => void,
  { sliceMs, itemsPerLook = 1, clock = systemClock, signal }: SliceOptions,
): Promise<void> {
  let untilLook = itemsPerLook;
  let endMs = clock.monotonicMs() + sliceMs;
  for (const item of items) {
    visit(item);
    untilLook--;
    if (untilLook > 0) continue;
    untilLook = itemsPerLook;
    if (clock.monotonicMs() < endMs) continue;
    await nextTurn(clock);
    signal?.throwIfAborted();
    endMs = clock.monotonicMs() + sliceMs;
  }
}

/** Of the event loop's time that long work takes at once. */
const sliceMs = 10;

/**
 * Runs work that yields between its steps, and returns its result. The first slice begins in the next turn, so that it does
 * not prolong the caller's. Throws the abort reason.
 */
export async function inSlices<T>(work: Iterator<void, T>, clock: Clock, signal: AbortSignal): Promise<T> {
  for (;;) {
    await nextTurn(clock);
    if (signal.aborted) work.return?.();
    signal.throwIfAborted();
    const endMs = clock.monotonicMs() + sliceMs;
    do {
      const step = work.next();
      if (step.done === true) return step.value;
    } while (clock.monotonicMs() < endMs);
  }
}

/** Runs work that yields between its steps without a pause, and returns its result. */
export function atOnce<T>(work: Iterator<void, T>): T {
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
  }
}
