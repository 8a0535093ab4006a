/**
 * Waiting with few wake-ups. To wake an idle process costs more than most of its periodic jobs. So these jobs run at the pulses
 * of `Clock.atPulse`, which they share, and a loop that only reacts to changes waits for {@link News}.
 */
import type { Clock } from "./clock.ts";

type PulseClock = Pick<Clock, "atPulse">;

/** Resolves at the next pulse, which may come at once. Throws the abort reason. */
export function nextPulse(clock: PulseClock, periodMs: number, signal: AbortSignal): Promise<void> {
  return new News().waitOrPulse(clock, periodMs, signal);
}

/** Calls `work` at each pulse, until the result is disposed. */
export function everyPulse(clock: PulseClock, periodMs: number, work: () => void): Disposable {
  const repeat = (): void => {
    timer = clock.atPulse(periodMs, repeat);
    work();
  };
  let timer = clock.atPulse(periodMs, repeat);
  return { [Symbol.dispose]: () => timer[Symbol.dispose]() };
}

/** Wakes one loop. News that arrives while the loop works ends its next wait at once. All waits throw the abort reason. */
export class News {
  #isPending = false;
  #wake: (() => void) | undefined;

  readonly notify = (): void => {
    if (this.#wake === undefined) this.#isPending = true;
    else this.#wake();
  };

  waitOrPulse(clock: PulseClock, periodMs: number, signal: AbortSignal): Promise<void> {
    return this.#wait((wake) => clock.atPulse(periodMs, wake), signal);
  }

  waitAtMost(clock: Pick<Clock, "after">, ms: number, signal: AbortSignal): Promise<void> {
    return this.#wait((wake) => clock.after(ms, wake), signal);
  }

  #wait(startTimer: (wake: () => void) => Disposable, signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      if (this.#isPending) {
        this.#isPending = false;
        return resolve();
      }
      const waiters = waitersOf(signal);
      const wake = (): void => {
        this.#wake = undefined;
        waiters.delete(wake);
        timer[Symbol.dispose]();
        if (signal.aborted) reject(signal.reason);
        else resolve();
      };
      const timer = startTimer(wake);
      waiters.add(wake);
      this.#wake = wake;
    });
  }
}

const waitersBySignal = new WeakMap<AbortSignal, Set<() => void>>();

/** One listener serves all waits on a signal, because adding and removing one takes longer than most jobs. */
function waitersOf(signal: AbortSignal): Set<() => void> {
  const known = waitersBySignal.get(signal);
  if (known !== undefined) return known;
  const waiters = new Set<() => void>();
  const wakeAll = (): void => {
    for (const wake of waiters) wake();
  };
  signal.addEventListener("abort", wakeAll, { once: true });
  waitersBySignal.set(signal, waiters);
  return waiters;
}
