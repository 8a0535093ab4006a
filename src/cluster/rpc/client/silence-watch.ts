/** Notices that a coordinator has not kept its promise to be heard, as when its host has died without a word. */
import type { Pace } from "../../gen/baton/v1/node.ts";

/** A timer that is later than this shows that this process had no processor. */
const lateMs = 100;

export class SilenceWatch implements Disposable {
  readonly #onSilence: (ms: number) => void;
  #pace: Pace = { heardWithinMs: 0, reconnectWithinMs: 0 };
  #heardAtMs = performance.now();
  #timer: NodeJS.Timeout | undefined;

  /** `onSilence` is called once, with the time since the coordinator was heard last. */
  constructor(onSilence: (ms: number) => void) {
    this.#onSilence = onSilence;
  }

  get pace(): Pace {
    return this.#pace;
  }

  /** What the coordinator has promised last. */
  set pace(pace: Pace) {
    this.#pace = pace;
    this.#wait();
  }

  heard(): void {
    this.#heardAtMs = performance.now();
  }

  [Symbol.dispose](): void {
    clearTimeout(this.#timer);
  }

  #wait(): void {
    clearTimeout(this.#timer);
    const { heardWithinMs } = this.#pace;
    if (heardWithinMs === 0) return;
    const dueMs = Math.max(this.#heardAtMs + heardWithinMs, performance.now());
    this.#timer = setTimeout(() => this.#judge(dueMs), dueMs - performance.now()).unref();
  }

  #judge(dueMs: number): void {
    // If this process itself stood still, it has not read yet what came meanwhile. It waits as long again.
    const stoodMs = performance.now() - dueMs;
    if (stoodMs >= lateMs) this.#heardAtMs = Math.min(performance.now(), this.#heardAtMs + 2 * stoodMs);
    const silentMs = performance.now() - this.#heardAtMs;
    if (silentMs < this.#pace.heardWithinMs) this.#wait();
    else this.#onSilence(Math.round(silentMs));
  }
}
