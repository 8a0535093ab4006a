/**
 * Finds out whether a copy of a shard still gets its messages. Silence does not show that: a NATS server whose disk stalls keeps its
 * consumers alive, and delivers nothing. So the check asks the stream's leader for the shard's newest message, and waits for the copy.
 */
import type { Bus } from "../cluster/bus/bus.ts";
import { flowStreamName, flowSubject } from "../core/flow/events.ts";
import type { Clock } from "../runtime/clock.ts";

export interface StreamCheckOptions {
  readonly shard: number;
  readonly bus: Bus;
  readonly clock: Clock;
  /** Resolves to true once the copy has stored this message, and to false if the signal aborts before. */
  readonly reached: (sequence: bigint, signal: AbortSignal) => Promise<boolean>;
  /** The stream has a newer message, and the copy has made no progress. */
  readonly onStalled: () => void;
}

/** Time for the answer of NATS, and again for the progress of the copy. */
const patienceMs = 2_000;
/** A copy is checked after this long without a message. */
const silenceMs = 4_000;
const unusedSilenceMs = 60_000;

export class StreamCheck {
  readonly #options: StreamCheckOptions;
  #running: Promise<void> | undefined;
  /** The time of the last progress or check. */
  #lastMs = 0;
  #progressSteps = 0;
  #isUnanswered = false;

  constructor(options: StreamCheckOptions) {
    this.#options = options;
  }

  /** NATS has not answered the last check, and has delivered nothing since. */
  get isUnanswered(): boolean {
    return this.#isUnanswered;
  }

  noteProgress(): void {
    this.#lastMs = this.#options.clock.monotonicMs();
    this.#progressSteps++;
    this.#isUnanswered = false;
  }

  /** A single NATS server needs no regular check, because its consumers read the same data as its answers. */
  runIfDue(isUsed: boolean): void {
    const { bus, clock } = this.#options;
    const isDue = clock.monotonicMs() - this.#lastMs >= (isUsed ? silenceMs : unusedSilenceMs);
    if (this.#isUnanswered || (isDue && bus.isClustered === true)) void this.run();
  }

  /** Joins a check that runs. Never rejects. */
  run(): Promise<void> {
    this.#running ??= this.#check().finally(() => {
      this.#lastMs = this.#options.clock.monotonicMs();
      this.#running = undefined;
    });
    return this.#running;
  }

  async #check(): Promise<void> {
    const { shard, bus, clock, reached, onStalled } = this.#options;
    const stepsBefore = this.#progressSteps;
    const isUnchanged = (): boolean => this.#progressSteps === stepsBefore;
    const last = await bus
      .lastSequence(flowStreamName, flowSubject(shard), clock.timeout(patienceMs))
      .catch(() => undefined);
    this.#isUnanswered = last === undefined && isUnchanged();
    if (last !== undefined && !(await reached(last, clock.timeout(patienceMs))) && isUnchanged()) onStalled();
  }
}
