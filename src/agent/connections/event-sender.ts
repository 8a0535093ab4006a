/**
 * Publishes the queued connection events, one batch at a time. It repeats a batch under the same id until it is stored.
 *
 * A stream can lose its end only while it takes no batches. So after each interruption, the sender checks for a loss before it
 * publishes again.
 */
import { randomUUID } from "node:crypto";
import { BusError } from "../../cluster/bus/bus.ts";
import type { NatsBus } from "../../cluster/bus/nats.ts";
import { connectionStreamName, connectionSubject } from "../../core/api/connection-events.ts";
import type { EventQueue, QueuedBatch } from "../../core/connections/event-queue.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import { abortable } from "../../runtime/abortable.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { type ConfirmedBatch, ConfirmedBatches, type ConfirmingBus } from "./confirmed-batches.ts";

export interface SenderParts {
  readonly instance: string;
  readonly bus: ConfirmingBus & Pick<NatsBus, "publish" | "hasStream" | "onStatus">;
  readonly queue: EventQueue;
  /** Completes the events that are not in the queue yet. */
  prepare(): Promise<void>;
  /** {@link EventSender.confirmed} of the agent's last run. */
  readonly confirmed?: readonly ConfirmedBatch[] | undefined;
  /** NATS has lost events that it had stored. `fromMs` is a reading of the wall clock. */
  onLost(address: IpAddress, fromMs: number): void;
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
/** A pause between two batches counts as an interruption from this length on. */
const pauseMs = 1_000;
/** An operator can replace or restore a stream without ending a connection, so a sender without events checks too. */
const idleCheckMs = 60_000;
const unchecked = Number.NEGATIVE_INFINITY;

export class EventSender {
  readonly #parts: SenderParts;
  readonly #run = randomUUID();
  #woken = Promise.withResolvers<void>();
  #isWoken = false;
  /** Resolves when the events of the last wake are stored. Undefined if the sender does not run. */
  #pending: Promise<void> | undefined;
  #nextFlush: PromiseWithResolvers<void> | undefined;
  #batches = 0;
  readonly #confirmed: ConfirmedBatches;
  /** When the stream last had all confirmed batches, or their gaps were queued. Monotonic. */
  #checkedAtMs = unchecked;
  #connection = new AbortController();
  #stored = 0;
  #fault: string | undefined;

  constructor(parts: SenderParts) {
    this.#parts = parts;
    this.#confirmed = new ConfirmedBatches(parts.bus, parts.instance, parts.confirmed);
  }

  get confirmed(): ConfirmedBatch[] {
    return this.#confirmed.all;
  }

  get stored(): number {
    return this.#stored;
  }

  wake(): void {
    if (!this.#isWoken) this.#woken.resolve();
    this.#isWoken = true;
    this.#pending = this.#nextFlush?.promise;
  }

  /** Call it at intervals. */
  wakeIfUnchecked(): void {
    if (this.#isUncheckedFor(idleCheckMs)) this.wake();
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
    using _status = this.#parts.bus.onStatus((isConnected) => {
      this.#checkedAtMs = unchecked;
      this.#connection.abort(new BusError("the connection to NATS has changed"));
      this.#connection = new AbortController();
      if (isConnected) this.wake();
    });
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
        if (!this.#isUncheckedFor(idleCheckMs)) continue;
        await using _preparing = this.#keepPreparing();
        await this.persist(() => this.#check(signal), signal);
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
        this.#checkedAtMs = unchecked;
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
    return this.#parts.bus.hasStream(connectionStreamName, this.#untilConnectionChanges(signal)).catch(() => undefined);
  }

  async #publish({ address, text, events }: QueuedBatch, signal: AbortSignal): Promise<void> {
    const { bus, instance, queue, clock } = this.#parts;
    const subject = connectionSubject(address, instance);
    const data = Buffer.from(text, "latin1");
    const messageId = `${this.#run} ${this.#batches}`;
    const send = async (): Promise<number> => {
      if (this.#isUncheckedFor(pauseMs)) await this.#check(signal);
      const sequence = Number(await bus.publish(subject, data, { messageId, signal }));
      if (sequence <= this.#confirmed.newestSequence) await this.#check(signal, sequence);
      return sequence;
    };
    this.#confirmed.add(address, await this.persist(send, signal), data, clock.nowMs());
    this.#checkedAtMs = clock.monotonicMs();
    this.#batches++;
    this.#stored += events;
    queue.removeOldest();
  }

  /** A request on an earlier connection would only time out, and its answer would say nothing about the present data. */
  #untilConnectionChanges(signal: AbortSignal): AbortSignal {
    return AbortSignal.any([signal, this.#connection.signal]);
  }

  #isUncheckedFor(ms: number): boolean {
    return this.#parts.clock.monotonicMs() - this.#checkedAtMs >= ms;
  }

  async #check(signal: AbortSignal, unlisted?: number): Promise<void> {
    const { clock, log, onLost } = this.#parts;
    const losses = await this.#confirmed.findLosses(this.#untilConnectionChanges(signal), unlisted);
    this.#checkedAtMs = clock.monotonicMs();
    if (losses.length > 0) log.warn({ addresses: losses.length }, "NATS has lost connection events; publishing gaps");
    for (const { address, fromMs } of losses) onLost(address, fromMs);
  }
}
