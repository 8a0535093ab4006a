/**
 * Queue of messages for JetStream. The messages about one remap are published in order, and so are all others. Each is retried under the same id until it is
 * stored, so JetStream stores it once.
 *
 * `push` never waits. If a coordinator ends before its messages are published, the next leader finds them by the stored
 * records (src/coordinator/events/unpublished.ts).
 */

import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import type { Bus } from "./bus.ts";

/** Maximum number of queued messages. When it is exceeded, the oldest are dropped. */
const waitingMax = 10_000;
/**
 * Pause after a change of a remap was published. Further changes within the phase replace each other meanwhile. It is
 * also the pause before a retry.
 */
const paceMs = 200;

/** Maximum number of messages in flight. */
const inFlightMax = 64;

export interface OutgoingMessage {
  readonly subject: string;
  readonly text: string;
  /** JetStream discards a message whose id it has stored already. */
  readonly id: string;
  /** While this message is queued, a later one with the same value replaces it. */
  readonly replaces?: string;
  /** The id is derived from the content, so any other leader publishes the same message under the same id. */
  readonly stable: boolean;
}

export interface OutboxOptions {
  readonly bus: Pick<Bus, "publish">;
  /** Called when a message is dropped because the queue is full. */
  readonly onDrop: () => void;
  readonly clock: Clock;
  readonly log: Logger;
}

export class Outbox {
  readonly #options: OutboxOptions;
  readonly #waiting: OutgoingMessage[] = [];
  /** Messages that were sent and are not acknowledged yet. */
  readonly #sent = new Set<OutgoingMessage>();
  #changed = Promise.withResolvers<void>();

  constructor(options: OutboxOptions) {
    this.#options = options;
  }

  get waiting(): number {
    return this.#waiting.length;
  }

  /**
   * Queues a message. A message that was sent may be stored, so it is never replaced. When a message without
   * a stable id replaces one with a stable id, it takes over that id.
   */
  push(message: OutgoingMessage): void {
    const { replaces } = message;
    const index = replaces === undefined ? -1 : this.#waiting.findLastIndex((other) => other.replaces === replaces);
    const replaced = index < 0 ? undefined : this.#waiting[index];
    if (replaced === undefined || this.#sent.has(replaced)) this.#waiting.push(message);
    else if (message.stable || !replaced.stable) this.#waiting[index] = message;
    else this.#waiting[index] = { ...message, id: replaced.id, stable: true };
    if (this.#waiting.length > waitingMax) {
      this.#waiting.splice(
        this.#waiting.findIndex((other) => !this.#sent.has(other)),
        1,
      );
      this.#options.onDrop();
    }
    this.#notify();
  }

  /** Publishes the queued messages until the signal aborts. */
  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      if (this.#waiting.length === 0) await this.#change(signal);
      else await this.#publishOldest(signal);
    }
  }

  /** Waits until the queue is empty or the signal aborts. */
  async drained(signal: AbortSignal): Promise<void> {
    while (this.#waiting.length > 0 && !signal.aborted) await this.#change(signal);
  }

  /** Publishes the oldest messages that need not wait for each other. */
  async #publishOldest(signal: AbortSignal): Promise<void> {
    const oldest = new Map<string, OutgoingMessage>();
    for (const message of this.#waiting) {
      const series = message.replaces === undefined ? "" : message.subject;
      if (!oldest.has(series)) oldest.set(series, message);
      if (oldest.size === inFlightMax) break;
    }
    const messages = [...oldest.values()];
    const outcomes = await Promise.allSettled(messages.map((message) => this.#publish(message, signal)));
    this.#notify();
    if (signal.aborted) return;
    const failed = outcomes.find((outcome) => outcome.status === "rejected");
    if (failed !== undefined) this.#options.log.warn({ error: failed.reason }, "could not publish a message; retrying");
    const rests = this.#waiting.length === 0 && messages.some(({ replaces }) => replaces !== undefined);
    if (failed !== undefined || rests) await this.#options.clock.sleep(paceMs, signal).catch(() => undefined);
  }

  async #publish(message: OutgoingMessage, signal: AbortSignal): Promise<void> {
    this.#sent.add(message);
    await this.#options.bus.publish(message.subject, Buffer.from(message.text), { messageId: message.id, signal });
    this.#sent.delete(message);
    this.#waiting.splice(this.#waiting.indexOf(message), 1);
  }

  #notify(): void {
    const changed = this.#changed;
    this.#changed = Promise.withResolvers<void>();
    changed.resolve();
  }

  async #change(signal: AbortSignal): Promise<void> {
    const { promise, resolve } = this.#changed;
    const abort = (): void => resolve();
    signal.addEventListener("abort", abort, { once: true });
    if (!signal.aborted) await promise;
    signal.removeEventListener("abort", abort);
  }
}
