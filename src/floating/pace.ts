/** Times the agent's ticks. While nothing happens the agent wakes only for its reports, and when addresses or routes change. */
import type { RoutingEvents } from "../host/kernel/routing/routing-events.ts";

export const tickMs = 50;
/** Ticks between looks at the peers' link-layer addresses, reports, counts of a drain, and complete checks of the kernel. */
const brisk = { neighbours: 4, report: 10, count: 20, check: 40 } as const;
const calm = { ...brisk, neighbours: 10, count: 200, check: 200 } as const;
/** Long enough for a complete check to remove the rules of a drain that has ended. */
const briskMs = 6_000;

export type Due = Readonly<Record<keyof typeof brisk, boolean>>;

export class Pace implements Disposable {
  readonly #events: Pick<RoutingEvents, "next">;
  readonly #closed = new AbortController();
  #stirredMs = performance.now();
  #ticks = 0;
  #isListening = false;
  /** Ends a long pause. */
  #wake: (() => void) | undefined;

  constructor(events: Pick<RoutingEvents, "next">) {
    this.#events = events;
  }

  /** Something has happened, so the agent takes every tick for a while. */
  stir(): void {
    this.#stirredMs = performance.now();
    this.#wake?.();
  }

  /** Waits for the next tick, and returns what is due in it. Then throws the abort reason, if there is one. */
  async next(signal: AbortSignal): Promise<Due> {
    const isCalm = performance.now() - this.#stirredMs > briskMs;
    const ticks = isCalm ? calm.report - (this.#ticks % calm.report) : 1;
    if (isCalm) this.#listen(signal);
    // A listener for the signal in each pause would take longer than an idle tick.
    await new Promise<void>((resolve) => {
      const timer = setTimeout(resolve, ticks * tickMs);
      this.#wake = isCalm ? () => resolve(clearTimeout(timer)) : undefined;
    });
    signal.throwIfAborted();
    this.#ticks += ticks;
    const isDue = (job: keyof Due): boolean => this.#ticks % (isCalm ? calm : brisk)[job] === 0;
    return { neighbours: isDue("neighbours"), report: isDue("report"), count: isDue("count"), check: isDue("check") };
  }

  [Symbol.dispose](): void {
    this.#closed.abort();
  }

  /** One wait serves many pauses. An abort ends the pause too. */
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
