/** Starts requests in the order of their arrival, and keeps apart those that must not overlap. */
import { type Result, reject } from "../../core/api/result.ts";

/** Maximum number of waiting requests. Each one takes a write to the store, so the last one is answered within seconds. */
const waitingMax = 2_000;
/** Maximum number of requests that overlap, unless a request allows more. */
const overlappingDefault = 16;

type Work<T> = () => Promise<Result<T>>;

interface Turn {
  readonly subjects: readonly string[] | "all";
  readonly overlappingMax: number;
  readonly start: () => void;
}

export class SerialQueue {
  readonly #waiting: Turn[] = [];
  readonly #running = new Set<Turn>();

  /** Runs the work while no other runs. */
  take<T>(work: Work<T>): Promise<Result<T>> {
    return this.takeFor("all", work);
  }

  /** Runs the work while no other runs that has one of these subjects. */
  async takeFor<T>(
    subjects: Turn["subjects"],
    work: Work<T>,
    overlappingMax: number = overlappingDefault,
  ): Promise<Result<T>> {
    if (this.#waiting.length >= waitingMax)
      return reject({ code: "LIMIT_EXCEEDED", message: `${waitingMax} requests are already waiting: retry later` });
    const { promise: started, resolve: start } = Promise.withResolvers<void>();
    const turn = { subjects, overlappingMax, start };
    this.#waiting.push(turn);
    this.#advance();
    await started;
    try {
      return await work();
    } finally {
      this.#running.delete(turn);
      this.#advance();
    }
  }

  #advance(): void {
    for (;;) {
      const [next] = this.#waiting;
      if (next === undefined || this.#running.size >= next.overlappingMax) return;
      if (this.#running.values().some((other) => conflict(next, other))) return;
      this.#waiting.shift();
      this.#running.add(next);
      next.start();
    }
  }
}

function conflict({ subjects: one }: Turn, { subjects: other }: Turn): boolean {
  return one === "all" || other === "all" || one.some((subject) => other.includes(subject));
}
