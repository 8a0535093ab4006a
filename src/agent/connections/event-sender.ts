/** Publishes the queued connection events, one batch at a time. It repeats a batch under the same id until it is stored. */
import { randomUUID } from "node:crypto";
import type { NatsBus } from "../../cluster/bus/nats.ts";
import { connectionStreamName, connectionSubject } from "../../core/api/connection-events.ts";
import type { EventQueue, QueuedBatch } from "../../core/connections/event-queue.ts";
import { abortable } from "../../runtime/abortable.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";

export interface SenderParts {
  readonly instance: string;
  readonly bus: Pick<NatsBus, "publish" | "hasStream">;
  readonly queue: EventQueue;
  /** Completes the events that are not in the queue yet. */
  prepare(): Promise<void>;
  /** NATS has lost events that it had stored. */
  onLost(): void;
  readonly clock: Clock;
  readonly log: Logger;
}

/** The stream has been missing for so long that connection events count as off. */
export class EventsOff extends Error {
  override readonly name = "EventsOff";
}

/** Shorter than the window of flow changes, so that those seldom wait for {@link EventSender.untilStored}. */
const gatherMs = 25;
/** Remaps need the flow changes even if NATS stores no connection events. */
const holdMsMax = 250;
const retryMs = 250;
/** A coordinator that starts, or that finds NATS empty, creates the stream within this time. */
const missingMsMax = 10_000;
const lookWhileOffMs = 5_000;

export class EventSender {
  readonly #parts: SenderParts;
  readonly #run = randomUUID();
  #woken = Promise.withResolvers<void>();
  #isWoken = false;
  /** Resolves when the events of the last wake are stored. Undefined if the sender does not run. */
  #pending: Promise<void> | undefined;
  #nextFlush: PromiseWithResolvers<void> | undefined;
  #batches = 0;
  #sequence = 0n;
  #stored = 0;
  #fault: string | undefined;

  constructor(parts: SenderParts) {
    this.#parts = parts;
  }

  get stored(): number {
    return this.#stored;
  }

  wake(): void {
    if (!this.#isWoken) this.#woken.resolve();
    this.#isWoken = true;
    this.#pending = this.#nextFlush?.promise;
  }

  /** Waits until NATS has stored the events so far, but only briefly. Never rejects. */
  async untilStored(): Promise<void> {
    if (this.#pending === undefined || this.#fault !== undefined) return;
    const late = Promise.withResolvers<void>();
    using _limit = this.#parts.clock.after(holdMsMax, late.resolve);
    await Promise.race([this.#pending, late.promise]);
  }

  /** Throws {@link EventsOff} or the abort reason. */
  async run(signal: AbortSignal): Promise<never> {
    this.#nextFlush = Promise.withResolvers();
    try {
      for (;;) {
        await abortable(this.#woken.promise, signal);
        await this.#parts.clock.sleep(gatherMs, signal);
        const flushed = this.#nextFlush;
        this.#nextFlush = Promise.withResolvers();
        this.#woken = Promise.withResolvers();
        this.#isWoken = false;
        await this.flush(signal);
        flushed.resolve();
      }
    } finally {
      this.#nextFlush = undefined;
      this.#pending = undefined;
    }
  }

  async flush(signal: AbortSignal): Promise<void> {
    await this.#parts.prepare();
    const batches = this.#parts.queue.seal();
    if (batches.length === 0) return;
    await using _preparing = this.#keepPreparing();
    for (const batch of batches) await this.#publish(batch, signal);
  }

  /** While NATS does not answer, ended connections still get their counts and their places in the queue. */
  #keepPreparing(): AsyncDisposable {
    const { clock, prepare, log } = this.#parts;
    let preparing: Promise<void> | undefined;
    const repeat = (): void => {
      preparing ??= prepare()
        .catch((error: unknown) => log.warn({ error }, "could not read the counts of ended connections"))
        .finally(() => {
          preparing = undefined;
        });
      timer = clock.after(retryMs, repeat);
    };
    let timer = clock.after(retryMs, repeat);
    return {
      async [Symbol.asyncDispose]() {
        timer[Symbol.dispose]();
        await preparing;
      },
    };
  }

  /** Repeats a request to the stream until it succeeds. Throws like {@link run}. */
  async persist<T>(request: () => Promise<T>, signal: AbortSignal): Promise<T> {
    for (;;) {
      try {
        const result = await request();
        this.#fault = undefined;
        return result;
      } catch (error) {
        signal.throwIfAborted();
        if (this.#fault !== String(error)) this.#parts.log.warn({ error }, "connection events wait for NATS");
        this.#fault = String(error);
        await this.#parts.clock.sleep(retryMs, signal);
        await this.requireStream(signal);
      }
    }
  }

  /** Throws like {@link run}. */
  async requireStream(signal: AbortSignal): Promise<void> {
    for (let missingMs = 0; missingMs < missingMsMax; await this.#parts.clock.sleep(retryMs, signal)) {
      const exists = await this.#hasStream(signal);
      if (exists) return;
      missingMs = exists === undefined ? 0 : missingMs + retryMs;
    }
    throw new EventsOff();
  }

  async untilTurnedOn(signal: AbortSignal): Promise<void> {
    this.#batches++;
    while (!(await this.#hasStream(signal))) await this.#parts.clock.sleep(lookWhileOffMs, signal);
  }

  /** Undefined if NATS does not answer. */
  #hasStream(signal: AbortSignal): Promise<boolean | undefined> {
    return this.#parts.bus.hasStream(connectionStreamName, signal).catch(() => undefined);
  }

  async #publish({ address, text, events }: QueuedBatch, signal: AbortSignal): Promise<void> {
    const { bus, instance, queue, onLost } = this.#parts;
    const subject = connectionSubject(address, instance);
    const data = Buffer.from(text, "latin1");
    const messageId = `${this.#run} ${this.#batches}`;
    const sequence = await this.persist(() => bus.publish(subject, data, { messageId, signal }), signal);
    this.#batches++;
    this.#stored += events;
    queue.removeOldest();
    if (sequence <= this.#sequence) onLost();
    this.#sequence = sequence;
  }
}
