/**
 * A clock whose time passes only when a test lets it. Timers run one at a time, earliest first and otherwise in the order
 * of their creation, and all promise callbacks run between two of them. So a run can be repeated exactly.
 */
import { abortable } from "../../src/runtime/abortable.ts";
import { type Clock, nextTurn, systemClock, timeoutError } from "../../src/runtime/clock.ts";
import { EventHeap } from "../simulation/event-heap.ts";

/** What a clock shares with its forks. */
interface Timeline {
  passedMs: number;
  readonly timers: EventHeap<() => void>;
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

  constructor(timeline: Timeline = { passedMs: 0, timers: new EventHeap() }) {
    this.#timeline = timeline;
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
    return beginMs + Math.floor(this.#timeline.passedMs);
  }

  monotonicMs(): number {
    return this.#timeline.passedMs;
  }

  async sleep(ms: number, signal: AbortSignal): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    using _timer = this.after(ms, resolve);
    await abortable(promise, signal);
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
    return this.#add(Math.max(timerMinMs, ms), work);
  }

  every(ms: number, work: () => void): Disposable {
    const repeat = (): void => {
      timer = this.after(ms, repeat);
      work();
    };
    let timer = this.after(ms, repeat);
    return { [Symbol.dispose]: () => timer[Symbol.dispose]() };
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
    for (let atOnce = 0; atOnce < timersAtOnceMax; ) {
      await nextTurn(systemClock);
      const result = condition();
      if (result) return result;
      const nextMs = timeline.timers.nextMs ?? Number.POSITIVE_INFINITY;
      atOnce = nextMs === timeline.passedMs ? atOnce + 1 : 0;
      timeline.passedMs = Math.min(nextMs, endMs);
      if (nextMs > endMs) return undefined;
      timeline.timers.take()();
    }
    throw new Error(`${timersAtOnceMax} timers ran without any time passing`);
  }

  #add(ms: number, work: () => void): Disposable {
    let isCancelled = false;
    this.#timeline.timers.add(this.#timeline.passedMs + ms, () => {
      if (!isCancelled && !this.#isDisposed) work();
    });
    return {
      [Symbol.dispose]: () => {
        isCancelled = true;
      },
    };
  }
}
