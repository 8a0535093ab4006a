/**
 * Stores the messages of one shard in order, with several of them in flight, so that the distance to NATS does not limit their rate.
 *
 * NATS stores the messages of one connection in order, but it may lose or refuse one and store the next. So after a failure no
 * further message is sent, and those without an acknowledgement are repeated one by one. Their positions in the stream then show
 * whether one was overtaken. Trackers skip such a message, so it counts as lost.
 *
 * A message with a ticket is in flight alone. So its position covers all earlier messages, and no later one overtakes it (SPEC E4).
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import type { Taken } from "../../core/flow/sequencer.ts";
import { retry } from "../../runtime/retry.ts";

export interface Sendable {
  readonly bytes: number;
  /** Returns the position in the stream. A repetition returns the position of the first copy. */
  publish(): Promise<bigint>;
}

export interface WindowParts {
  /** The next message. `isIdle`: all earlier ones are stored. */
  take(isIdle: boolean): Taken | undefined;
  /** Waits until the message may be sent. */
  prepare(taken: Taken): Promise<Sendable>;
  /** Whether a message may be sent before the previous one is acknowledged. */
  hasRoom(): boolean;
  /** The size of the messages in flight has changed by this much. */
  onFlight(bytes: number): void;
  onStored(taken: Taken, position: bigint): void;
  /** Trackers may have skipped a message. `unsent` was taken after it, and is dropped. */
  onLost(unsent: Taken | undefined): void;
  /** Called in the same turn as the last `take`. */
  onEnd(): void;
  onError(error: unknown): void;
  readonly signal: AbortSignal;
}

const inFlightMax = 32;
const retryInitialMs = 100;
const retryMaxMs = 2_000;
/** NATS remembers the id of a message for twice this time. After that, a repetition does not tell where the first copy is. */
const doubtMaxMs = 60_000;

interface Sent {
  readonly taken: Taken;
  readonly message: Sendable;
  /** Undefined if the first attempt has failed. */
  readonly position: Promise<bigint | undefined>;
  readonly atMs: number;
  /** The message before it was not acknowledged yet when it was sent. */
  readonly isAhead: boolean;
}

export class SendWindow {
  readonly #parts: WindowParts;
  readonly #sent: Sent[] = [];
  #next: Taken | undefined;
  #hasFailed = false;
  #isLost = false;
  #lastPosition = 0n;
  #advancedAtMs = performance.now();

  constructor(first: Taken, parts: WindowParts) {
    this.#parts = parts;
    this.#next = first;
  }

  /** For how long no message has been stored. */
  get waitedMs(): number {
    return performance.now() - this.#advancedAtMs;
  }

  /** Returns when nothing is left to send. Throws the abort reason. */
  async run(): Promise<void> {
    try {
      for (;;) {
        const [oldest] = this.#sent;
        if (oldest === undefined) this.#recover();
        if (oldest === undefined || this.#mayRunAhead()) this.#next ??= this.#parts.take(oldest === undefined);
        const next = this.#next;
        if (next !== undefined && (oldest === undefined || (this.#mayRunAhead() && next.ticket === undefined)))
          await this.#send(next);
        else if (oldest === undefined) return;
        else await this.#confirm(oldest);
        // Encoding a page takes a few milliseconds. Let other work run before the next one.
        await nextTurn();
      }
    } finally {
      this.#parts.onEnd();
    }
  }

  #mayRunAhead(): boolean {
    if (this.#hasFailed || this.#isLost || this.#sent[0]?.taken.ticket !== undefined) return false;
    return this.#sent.length < inFlightMax && this.#parts.hasRoom();
  }

  #recover(): void {
    this.#hasFailed = false;
    if (!this.#isLost) return;
    const unsent = this.#next;
    this.#isLost = false;
    this.#next = undefined;
    this.#parts.onLost(unsent);
  }

  async #send(taken: Taken): Promise<void> {
    const message = await this.#parts.prepare(taken);
    // An earlier message has failed meanwhile.
    if (this.#hasFailed) return;
    this.#next = undefined;
    this.#parts.onFlight(message.bytes);
    const position = message.publish().catch((error: unknown) => {
      if (!this.#hasFailed && !this.#parts.signal.aborted) this.#parts.onError(error);
      this.#hasFailed = true;
      return undefined;
    });
    this.#sent.push({ taken, message, position, atMs: performance.now(), isAhead: this.#sent.length > 0 });
  }

  async #confirm(oldest: Sent): Promise<void> {
    const first = await oldest.position;
    const position = first ?? (await this.#repeat(oldest.message));
    const isInDoubt = first === undefined && performance.now() - oldest.atMs > doubtMaxMs;
    if (oldest.isAhead && (position <= this.#lastPosition || isInDoubt)) this.#isLost = true;
    this.#lastPosition = position;
    this.#advancedAtMs = performance.now();
    this.#sent.shift();
    this.#parts.onFlight(-oldest.message.bytes);
    this.#parts.onStored(oldest.taken, position);
  }

  #repeat(message: Sendable): Promise<bigint> {
    const { signal, onError } = this.#parts;
    return retry(() => message.publish(), { signal, initialMs: retryInitialMs, maxMs: retryMaxMs, onError });
  }
}
