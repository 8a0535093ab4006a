/** Time as an argument, so that code that depends on it can be tested without waiting. */
import { setTimeout as delay } from "node:timers/promises";

export interface Clock {
  /** Milliseconds since the Unix epoch. May jump. For times that others read. */
  nowMs(): number;
  /** Milliseconds since an arbitrary moment. Never goes back. For durations and deadlines. */
  monotonicMs(): number;
  /** Resolves after `ms`. Throws the abort reason as soon as the signal aborts. */
  sleep(ms: number, signal: AbortSignal): Promise<void>;
  /**
   * Returns a signal that aborts with a `TimeoutError` after `ms`, or earlier with the reason of `signal`. It does not
   * keep the process running.
   */
  timeout(ms: number, signal?: AbortSignal): AbortSignal;
  /** Calls `work` after the messages that have arrived are read, and those that were written are sent. */
  defer(work: () => void): void;
  /** Calls `work` once after `ms`, unless the result is disposed before. */
  after(ms: number, work: () => void): Disposable;
  /** Calls `work` every `ms`, until the result is disposed. */
  every(ms: number, work: () => void): Disposable;
  /**
   * Calls `work` once at the next pulse, unless the result is disposed before. Pulses are the multiples of `periodMs` on the
   * monotonic clock, and all work of one moment shares a wake-up. Choose whole seconds, or a half or a quarter of one.
   */
  atPulse(periodMs: number, work: () => void): Disposable;
}

/** The work that waits for a pulse, by its time. */
const pulses = new Map<number, { readonly timer: NodeJS.Timeout; readonly jobs: Set<() => void> }>();
/** A timer of Node.js may fire this much too early. Its work must not get the same pulse again. */
const earlyMaxMs = 2;

/** The monotonic time of the system's next pulse. */
export function nextPulseMs(periodMs: number): number {
  return (Math.floor((performance.now() + earlyMaxMs) / periodMs) + 1) * periodMs;
}

function atPulse(periodMs: number, work: () => void): Disposable {
  const dueMs = nextPulseMs(periodMs);
  const run = (): void => {
    pulses.delete(dueMs);
    for (const job of pulse.jobs) job();
  };
  const pulse = pulses.get(dueMs) ?? {
    timer: setTimeout(run, Math.max(0, Math.ceil(dueMs - performance.now()))),
    jobs: new Set<() => void>(),
  };
  const own = (): void => work();
  pulses.set(dueMs, pulse);
  pulse.jobs.add(own);
  return {
    [Symbol.dispose]() {
      pulse.jobs.delete(own);
      if (pulse.jobs.size > 0 || pulses.get(dueMs) !== pulse) return;
      clearTimeout(pulse.timer);
      pulses.delete(dueMs);
    },
  };
}

/** A timer of Node.js with a longer delay, about 25 days, fires at once. */
const timerMaxMs = 2 ** 31 - 1;

/** Waits with several timers in a row if one is too short. `ms` may be infinite. */
function startTimer(ms: number, work: () => void, keepsProcess: boolean): Disposable {
  let timer: NodeJS.Timeout;
  const wait = (leftMs: number): void => {
    timer = leftMs > timerMaxMs ? setTimeout(() => wait(leftMs - timerMaxMs), timerMaxMs) : setTimeout(work, leftMs);
    if (!keepsProcess) timer.unref();
  };
  wait(ms);
  return { [Symbol.dispose]: () => clearTimeout(timer) };
}

export const systemClock: Clock = {
  nowMs: () => Date.now(),
  monotonicMs: () => performance.now(),
  async sleep(ms, signal) {
    signal.throwIfAborted();
    try {
      let leftMs = ms;
      for (; leftMs > timerMaxMs; leftMs -= timerMaxMs) await delay(timerMaxMs, undefined, { signal });
      await delay(leftMs, undefined, { signal });
    } catch (error) {
      signal.throwIfAborted();
      throw error;
    }
  },
  // `AbortSignal.timeout` takes no infinite or very long time.
  timeout(ms, signal) {
    const controller = new AbortController();
    if (ms !== Number.POSITIVE_INFINITY) startTimer(ms, () => controller.abort(timeoutError()), false);
    return signal === undefined ? controller.signal : AbortSignal.any([signal, controller.signal]);
  },
  defer: (work) => void setImmediate(work),
  after: (ms, work) => startTimer(ms, work, true),
  every(ms, work) {
    const timer = setInterval(work, ms);
    return { [Symbol.dispose]: () => clearInterval(timer) };
  },
  atPulse,
};

/** The reason of a signal from {@link Clock.timeout}. It equals that of `AbortSignal.timeout`. */
export function timeoutError(): Error {
  return new DOMException("The operation was aborted due to timeout", "TimeoutError");
}

/** Smaller changes of the wall clock are ignored. */
const stepMinMs = 5_000;

/** Returns a function that says whether the wall clock was set since its last call. */
export function stepDetector(clock: Clock): () => boolean {
  let offsetMs = clock.nowMs() - clock.monotonicMs();
  return () => {
    const beforeMs = offsetMs;
    offsetMs = clock.nowMs() - clock.monotonicMs();
    return Math.abs(offsetMs - beforeMs) >= stepMinMs;
  };
}

/** Resolves when work that is deferred now would run. */
export function nextTurn(clock: Clock): Promise<void> {
  return new Promise((resolve) => clock.defer(resolve));
}
