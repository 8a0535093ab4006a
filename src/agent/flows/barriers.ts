/** Publishes each barrier that a state requests, once, and keeps its stream positions for the reports. */
import { entryWith } from "../../core/node/entries.ts";
import type { BarrierRequest } from "../../core/node/state.ts";
import type { BarrierReport } from "../../core/node/status.ts";
import type { Logger } from "../../runtime/log.ts";
import { retry } from "../../runtime/retry.ts";

export interface BarriersParts {
  publish(request: BarrierRequest): Promise<BarrierReport>;
  readonly onPublished: () => void;
  readonly log: Logger;
}

const retryInitialMs = 100;
const retryMaxMs = 2_000;

interface Barrier {
  readonly stop: AbortController;
  report?: BarrierReport;
}

export class Barriers implements Disposable {
  readonly #parts: BarriersParts;
  readonly #barriers = new Map<string, Barrier>();
  readonly #asked: Record<"state" | "order", readonly BarrierRequest[]> = { state: [], order: [] };

  constructor(parts: BarriersParts) {
    this.#parts = parts;
  }

  /** States and watch orders both ask for barriers. */
  sync(asked: readonly BarrierRequest[], by: "state" | "order" = "state"): void {
    this.#asked[by] = asked;
    const requests = [...this.#asked.state, ...this.#asked.order];
    for (const [id, barrier] of this.#barriers) {
      if (entryWith(requests, "id", id) !== undefined) continue;
      barrier.stop.abort();
      this.#barriers.delete(id);
    }
    for (const request of requests) if (!this.#barriers.has(request.id)) this.#begin(request);
  }

  reports(): BarrierReport[] {
    return [...this.#barriers.values()].flatMap((barrier) => barrier.report ?? []);
  }

  [Symbol.dispose](): void {
    for (const barrier of this.#barriers.values()) barrier.stop.abort();
  }

  #begin(request: BarrierRequest): void {
    const barrier: Barrier = { stop: new AbortController() };
    this.#barriers.set(request.id, barrier);
    const { signal } = barrier.stop;
    const onError = (error: unknown) =>
      this.#parts.log.warn({ error, barrier: request.id }, "could not publish a barrier: trying again");
    retry(() => this.#parts.publish(request), { signal, initialMs: retryInitialMs, maxMs: retryMaxMs, onError }).then(
      (report) => {
        if (signal.aborted) return;
        barrier.report = report;
        this.#parts.onPublished();
      },
      () => undefined,
    );
  }
}
