/** Times the agent's ticks. While nothing happens the agent wakes only for its reports, and when addresses or routes change. */
import type { RoutingEvents } from "../host/kernel/routing/routing-events.ts";
import type { Clock } from "../runtime/clock.ts";
import { type Due, nextTick } from "./schedule.ts";

export class Pace implements Disposable {
  readonly #events: Pick<RoutingEvents, "next">;
  readonly #closed = new AbortController();
  readonly #clock: Clock;
  #stirredMs: number;
  #ticks = 0;
  #isListening = false;
  /** Ends a long pause. */
  #wake: (() => void) | undefined;

  constructor(events: Pick<RoutingEvents, "next">, clock: Clock) {
    this.#clock = clock;
    this.#stirredMs = clock.monotonicMs();
    this.#events = events;
  }

  /** Something has happened, so the agent takes every tick for a while. */
  stir(): void {
    this.#stirredMs = this.#clock.monotonicMs();
    this.#wake?.();
  }

  /** Waits for the next tick, and returns what is due in it. Then throws the abort reason, if there is one. */
  async next(signal: AbortSignal): Promise<Due> {
    const tick = nextTick(this.#ticks, this.#clock.monotonicMs() - this.#stirredMs);
    if (tick.isCalm) this.#listen(signal);
    // A listener for the signal in each pause would take longer than an idle tick.
    await new Promise<void>((resolve) => {
      const timer = this.#clock.after(tick.pauseMs, resolve);
      this.#wake = tick.isCalm ? () => resolve(timer[Symbol.dispose]()) : undefined;
    });
    signal.throwIfAborted();
    this.#ticks = tick.number;
    return tick.due;
  }

  [Symbol.dispose](): void {
    this.#closed.abort();
  }

  /** Ends the pause at the next change of addresses or routes, or at an abort. One listener serves many pauses. */
  #listen(signal: AbortSignal): void {
    if (this.#isListening) return;
    this.#isListening = true;
    const end = (): void => {
      this.#isListening = false;
      this.stir();
    };
    this.#events.next(AbortSignal.any([signal, this.#closed.signal])).then(end, end);
  }
}
