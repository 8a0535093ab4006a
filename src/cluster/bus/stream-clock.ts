/**
 * Dates flow events by the clock of NATS, with which trackers compare them (SPEC A8). The clock of this host then does not
 * matter. NATS shows its time only in stored messages, so an event is read back at intervals.
 */
import type { Clock } from "../../runtime/clock.ts";
import { clockDifferenceMaxMs } from "../authority/flow-proof.ts";
import { BusError } from "./bus.ts";

export interface DatedEvent {
  readonly messageId: string;
  /** Returns the sequence in the stream. */
  publish(messageId: string, atMs: number): Promise<bigint>;
  storedAtMs(sequence: bigint): Promise<number | undefined>;
}

/** After a step of the clock of NATS, trackers skip events for about this long. They then see the gap, and ask for a snapshot. */
const readIntervalMs = 15_000;

export class StreamClock {
  readonly #clock: Clock;
  readonly #expiresAtMs: () => number;
  /** The time of NATS, minus the monotonic time. */
  #offsetMs: number;
  /** Monotonic. */
  #readAtMs: number | undefined;
  #reading: Promise<void> | undefined;
  /** Events that were stored, and that trackers skip. NATS would take their repetition with the same id for a duplicate. */
  #skipped = 0;
  #isExpired = false;

  /** `expiresAtMs`: of the certificate that signs the events. */
  constructor(clock: Clock, expiresAtMs: () => number) {
    this.#clock = clock;
    this.#expiresAtMs = expiresAtMs;
    this.#offsetMs = clock.nowMs() - clock.monotonicMs();
  }

  /** Why trackers skip the events of this process; undefined if they don't. */
  get trouble(): string | undefined {
    return this.#isExpired ? "by the clock of NATS, the certificate of this host has expired" : undefined;
  }

  /** Throws a BusError if trackers will skip the event. The caller publishes it again. */
  async publish(event: DatedEvent): Promise<bigint> {
    const offsetMs = this.#offsetMs;
    const messageId = this.#skipped === 0 ? event.messageId : `${event.messageId} ${this.#skipped}`;
    const sequence = await event.publish(messageId, Math.floor(offsetMs + this.#clock.monotonicMs()));
    if (this.#readAtMs === undefined || this.#isExpired) await this.#read(event, sequence);
    else if (this.#clock.monotonicMs() - this.#readAtMs >= readIntervalMs) void this.#read(event, sequence);
    if (!this.#isExpired && Math.abs(offsetMs - this.#offsetMs) < clockDifferenceMaxMs / 2) return sequence;
    this.#skipped++;
    throw new BusError(this.trouble ?? "the date of a flow event differs from the clock of NATS");
  }

  /** One reading runs at a time. Never rejects. */
  #read(event: DatedEvent, sequence: bigint): Promise<void> {
    this.#reading ??= event
      .storedAtMs(sequence)
      .catch(() => undefined)
      .then((storedAtMs) => {
        this.#reading = undefined;
        this.#readAtMs = this.#clock.monotonicMs();
        if (storedAtMs === undefined) return;
        this.#offsetMs = storedAtMs - this.#readAtMs;
        this.#isExpired = this.#expiresAtMs() < storedAtMs;
      });
    return this.#reading;
  }
}
