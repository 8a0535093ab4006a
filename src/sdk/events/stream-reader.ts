/**
 * Reads the messages of one subject in order, through outages of NATS, and says where messages are missing.
 *
 * The ordered consumer of the package `nats` skips expired messages silently, and queues a whole stream for a slow reader.
 */
import type { Consumer, JsMsg, StreamInfo } from "nats";
import { abortable } from "../../runtime/abortable.ts";
import { fetchGroups } from "./fetch-groups.ts";
import { findExpiry, findRollback, type Missing } from "./missing.ts";
import { Patience } from "./patience.ts";
import {
  type Cursor,
  endOf,
  hasExpired,
  isPosition,
  nextSequence,
  type Position,
  storedAtMs,
  timeOf,
} from "./position.ts";
import { mayBeReload } from "./reload.ts";
import { addTemporaryConsumer, type Selected } from "./subject-reads.ts";

/** `position`: where to continue after this step. A step without a message passes those of other subjects, or says that none has come. */
export interface Step {
  readonly position?: Position;
  readonly message?: JsMsg;
  /** Events of the message that the subscriber has handled before. */
  readonly handled?: number | undefined;
  readonly missing?: Missing;
}

export interface Reading extends Selected {
  readonly from: Cursor;
  /** What the stream has never had. */
  readonly before: Missing | undefined;
  /** The last sequence to read. Without it, the reader waits for further messages. */
  readonly until: number | undefined;
  /** The last sequence of the stream when the reading began. */
  readonly storedEnd: number;
  /** Operators can delete the stream, so the reader does not wait for it for ever. */
  readonly isOptional: boolean;
  /** Present in a search. The reader may pass a message for which it is false. */
  readonly mayHaveEvents: ((message: JsMsg) => boolean) | undefined;
  readonly signal: AbortSignal;
}

/** At most so many messages wait in memory. A search handles them faster than it can ask for more. */
const fetchMessagesMax = { usual: 64, search: 512 } as const;
const fetchMs = 5_000;

export class StreamReader {
  readonly #reading: Reading;
  readonly #patience: Patience;
  #cursor: Cursor;
  /** Messages that the present consumer has delivered. */
  #delivered = 0;
  #isDone = false;

  constructor(reading: Reading) {
    this.#reading = reading;
    this.#patience = new Patience({ ...reading, follow: reading.until === undefined }, mayBeReload);
    this.#cursor = reading.from;
  }

  async *steps(): AsyncGenerator<Step, void> {
    if (this.#reading.before !== undefined) yield { missing: this.#reading.before };
    while (!this.#isDone) {
      try {
        yield* this.#consume();
      } catch (error) {
        await this.#patience.outlast(error);
      }
    }
  }

  /** Reads with one temporary consumer, until a delivery is lost. */
  async *#consume(): AsyncGenerator<Step, void> {
    const { manager, stream, until, signal } = this.#reading;
    const before = await this.#streamInfo();
    yield* this.#noticeRollback(before);
    yield* this.#noticeExpiry(before);
    const added = await abortable(addTemporaryConsumer(this.#reading, this.#cursor), signal);
    this.#patience.noteSuccess();
    this.#delivered = 0;
    this.#isDone = until !== undefined && added.num_pending === 0;
    try {
      const consumer = manager.jetstream().consumers.getPullConsumerFor(added);
      for (let end = endOf(before); !this.#isDone; end = endOf(await this.#streamInfo())) {
        const count = yield* this.#fetch(consumer);
        if (count === "lost") return;
        if (count > 0 || this.#isDone) continue;
        const { delivered, num_pending } = await abortable(consumer.info(), signal);
        if (delivered.consumer_seq !== this.#delivered || num_pending > 0) return;
        yield* this.#pass(end);
        this.#isDone = until !== undefined;
        yield {};
      }
      if (until === before.state.last_seq) yield* this.#pass(endOf(before));
    } finally {
      manager.consumers.delete(stream, added.name).catch(() => undefined);
    }
  }

  /** Returns the number of messages. */
  async *#fetch(consumer: Consumer): AsyncGenerator<Step, number | "lost"> {
    const { until, mayHaveEvents, signal } = this.#reading;
    const max_messages = mayHaveEvents ? fetchMessagesMax.search : fetchMessagesMax.usual;
    let count = 0;
    for await (const group of fetchGroups(consumer, { max_messages, expires: fetchMs }, signal)) {
      let isChecked = false;
      for (const message of group) {
        count++;
        signal.throwIfAborted();
        const { deliverySequence, pending } = message.info;
        if (deliverySequence !== ++this.#delivered) return "lost";
        const position = { sequence: message.seq, atMs: storedAtMs(message) };
        const cursor = this.#cursor;
        const last = isPosition(cursor) ? cursor : undefined;
        // The messages between have other subjects, or have expired. One look settles that for all that have arrived.
        if (!isChecked && typeof cursor !== "string" && message.seq > (last ? nextSequence(last) : 1)) {
          const period = { fromMs: timeOf(cursor), toMs: position.atMs };
          if (!hasExpired(cursor, await this.#streamInfo(), Date.now())) isChecked = true;
          else yield { missing: { cause: "expired", sequence: message.seq - 1, ...period } };
        }
        this.#cursor = position;
        // The last message of each fetch passes on the position.
        if (pending === 0 || count === max_messages || mayHaveEvents?.(message) !== false)
          yield { position, message, handled: last?.sequence === message.seq ? last.handled : undefined };
        this.#isDone = until !== undefined && (pending === 0 || message.seq >= until);
        if (this.#isDone) return count;
      }
    }
    return count;
  }

  /** Moves on to `end`. Otherwise the position in a quiet subject would expire, although nothing is missing. */
  async *#pass(end: Position): AsyncGenerator<Step, void> {
    if (typeof this.#cursor !== "string") yield* this.#noticeExpiry(await this.#streamInfo());
    if (isPosition(this.#cursor) && this.#cursor.sequence >= end.sequence) return;
    this.#cursor = end;
    yield { position: end };
  }

  *#noticeExpiry(stream: StreamInfo): Generator<Step, void> {
    const expiry = findExpiry(this.#cursor, stream);
    if (expiry === undefined) return;
    this.#cursor = expiry.next;
    yield { missing: expiry.missing, position: expiry.next };
  }

  async *#noticeRollback(stream: StreamInfo): AsyncGenerator<Step, void> {
    const { manager, signal } = this.#reading;
    const rollback = await abortable(findRollback(this.#cursor, stream, manager), signal);
    if (rollback === undefined) return;
    this.#cursor = rollback.next;
    yield { missing: rollback.missing };
  }

  #streamInfo(): Promise<StreamInfo> {
    const { manager, stream, signal } = this.#reading;
    return abortable(manager.streams.info(stream), signal);
  }
}
