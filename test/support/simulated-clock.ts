/**
 * A clock whose time passes only when a test lets it. Timers run one at a time, earliest first and otherwise in the order
 * of their creation, and all promise callbacks run between two of them. So a run can be repeated exactly.
 */
import { type Clock, nextTurn, systemClock, timeoutError } from "../../src/runtime/clock.ts";
import { EventHeap } from "../simulation/event-heap.ts";

/** What a clock shares with its forks. */
interface Timeline {
  passedMs: number;
  readonly timers: EventHeap<Timer>;
  /** Resolves when the promise callbacks of a timer have run. */
  readonly settled: () => Promise<void>;
}

const beginMs = Date.UTC(2026, 0, 1);
/** As in Node.js, no timer is shorter. */
const timerMinMs = 1;
/** More timers than this at one moment are an endless loop. */
const timersAtOnceMax = 100_000;
const defaultLimitMs = 60_000;

export class SimulatedClock implements Clock, Disposable {
  readonly #timeline: Timeline;
  #isDisposed = false;
  /** The monotonic time is `#offsetMs` plus the passed time multiplied by `#rate`. */
  #rate = 1;
  #offsetMs = 0;
  /** The sum of the jumps of the wall clock. */
  #jumpedMs = 0;
  #pausedUntilMs = 0;

  constructor(timeline: Timeline = { passedMs: 0, timers: new EventHeap(), settled: () => nextTurn(systemClock) }) {
    this.#timeline = timeline;
  }

  /** A faster clock for code without any input or output. The event loop does not turn while its time passes. */
  static withoutEventLoop(): SimulatedClock {
    const settled = (): Promise<void> => new Promise((resolve) => process.nextTick(resolve));
    return new SimulatedClock({ passedMs: 0, timers: new EventHeap(), settled });
  }

  /** The clock of one process: it shows the same time, and can be disposed alone. */
  fork(): SimulatedClock {
    return new SimulatedClock(this.#timeline);
  }

  /** No timer of this clock runs any more, as after a crash. */
  [Symbol.dispose](): void {
    this.#isDisposed = true;
  }

  nowMs(): number {
    return beginMs + Math.floor(this.monotonicMs() + this.#jumpedMs);
  }

  monotonicMs(): number {
    return this.#offsetMs + this.#timeline.passedMs * this.#rate;
  }

  /** From now on this clock runs `rate` times as fast as the others. Timers that are set keep their moment. */
  drift(rate: number): void {
    this.#offsetMs += this.#timeline.passedMs * (this.#rate - rate);
    this.#rate = rate;
  }

  /** Sets the wall clock forward or back. */
  jump(ms: number): void {
    this.#jumpedMs += ms;
  }

  /** No timer of this clock runs for `ms`, as after SIGSTOP. Returns by how much that prolongs an earlier pause. */
  pause(ms: number): number {
    const fromMs = Math.max(this.#pausedUntilMs, this.#timeline.passedMs);
    this.#pausedUntilMs = Math.max(fromMs, this.#timeline.passedMs + ms);
    return this.#pausedUntilMs - fromMs;
  }

  /** A pause that the clock does not show afterwards, as when a virtual machine is suspended. */
  suspend(ms: number): void {
    this.#offsetMs -= this.pause(ms) * this.#rate;
  }

  sleep(ms: number, signal: AbortSignal): Promise<void> {
    if (signal.aborted) return Promise.reject(signal.reason);
    return new Promise((resolve, reject) => {
      const sleepers = sleepersOf(signal);
      sleepers.add(reject);
      this.after(ms, () => sleepers.delete(reject) && resolve());
    });
  }

  timeout(ms: number, signal?: AbortSignal): AbortSignal {
    const controller = new AbortController();
    this.after(ms, () => controller.abort(timeoutError()));
    return AbortSignal.any([...(signal === undefined ? [] : [signal]), controller.signal]);
  }

  defer(work: () => void): void {
    this.#add(0, work);
  }

  after(ms: number, work: () => void): Disposable {
    return this.#add(Math.max(timerMinMs, ms) / this.#rate, work);
  }

  every(ms: number, work: () => void): Disposable {
    const repeat = (): void => {
      timer = this.after(ms, repeat);
      work();
    };
    let timer = this.after(ms, repeat);
    return { [Symbol.dispose]: () => timer[Symbol.dispose]() };
  }

  atPulse(periodMs: number, work: () => void): Disposable {
    return this.after(periodMs - (this.monotonicMs() % periodMs), work);
  }

  /** Lets `ms` pass. */
  async advance(ms: number): Promise<void> {
    await this.#run(() => false, ms);
  }

  /** Lets time pass until the condition is truthy, and returns its result. It is checked after every timer. */
  async until<T>(what: string, condition: () => T, limitMs = defaultLimitMs): Promise<Exclude<T, undefined | false>> {
    const result = await this.#run(condition, limitMs);
    if (!result) throw new Error(`gave up after ${limitMs} simulated ms waiting for ${what}`);
    return result as Exclude<T, undefined | false>;
  }

  /** Lets time pass until the work has ended, and settles like it. */
  async finish<T>(what: string, work: Promise<T>): Promise<T> {
    let hasEnded = false;
    const end = (): void => {
      hasEnded = true;
    };
    work.then(end, end);
    await this.until(what, () => hasEnded);
    return await work;
  }

  async #run<T>(condition: () => T, limitMs: number): Promise<T | undefined> {
    const timeline = this.#timeline;
    const endMs = timeline.passedMs + limitMs;
    for (let atOnce = 0; atOnce < timersAtOnceMax;) {
      await timeline.settled();
      const result = condition();
      if (result) return result;
      const nextMs = timeline.timers.nextMs ?? Number.POSITIVE_INFINITY;
      atOnce = nextMs === timeline.passedMs ? atOnce + 1 : 0;
      timeline.passedMs = Math.min(nextMs, endMs);
      if (nextMs > endMs) return undefined;
      const timer = timeline.timers.take();
      timer.clock.#fire(timer);
    }
    throw new Error(`${timersAtOnceMax} timers ran without any time passing`);
  }

  #add(ms: number, work: () => void): Disposable {
    const timer = new Timer(this, work);
    this.#timeline.timers.add(this.#timeline.passedMs + ms, timer);
    return timer;
  }

  #fire(timer: Timer): void {
    const { passedMs, timers } = this.#timeline;
    if (this.#isDisposed) return;
    if (passedMs < this.#pausedUntilMs) timers.add(this.#pausedUntilMs, timer);
    else timer.work?.();
  }
}

class Timer implements Disposable {
  readonly clock: SimulatedClock;
  /** Undefined if the timer is cancelled. */
  work: (() => void) | undefined;

  constructor(clock: SimulatedClock, work: () => void) {
    this.clock = clock;
    this.work = work;
  }

  [Symbol.dispose](): void {
    this.work = undefined;
  }
}

const sleepersBySignal = new WeakMap<AbortSignal, Set<(reason: unknown) => void>>();

/** All sleeps with the same signal share one listener, because a listener costs more than a timer. */
function sleepersOf(signal: AbortSignal): Set<(reason: unknown) => void> {
  const known = sleepersBySignal.get(signal);
  if (known !== undefined) return known;
  const sleepers = new Set<(reason: unknown) => void>();
  sleepersBySignal.set(signal, sleepers);
  signal.addEventListener("abort", () => {
    for (const reject of sleepers) reject(signal.reason);
  });
  return sleepers;
}
