/**
 * Reads the messages of one subject in order, through outages of NATS, and says where messages are missing.
 *
 * The ordered consumer of the package `nats` skips expired messages silently, and queues a whole stream for a slow reader.
 */
import {
  AckPolicy,
  type Consumer,
  ErrorCode,
  type JetStreamManager,
  type JsMsg,
  NatsError,
  nanos,
  type StreamInfo,
} from "nats";
import { apiCode, apiCodes } from "../../cluster/bus/nats-fault.ts";
import { firstSequence } from "../../cluster/bus/stream-reach.ts";
import { abortable } from "../../runtime/abortable.ts";
import { sleep } from "../../runtime/retry.ts";
import { fetchGroups } from "./fetch-groups.ts";
import {
  type Cursor,
  deliveryFrom,
  endOf,
  hasExpired,
  isPosition,
  nextSequence,
  type Position,
  storedAtMs,
  timeOf,
} from "./position.ts";
import { mayBeReload } from "./reload.ts";

/** A period whose messages NATS no longer has. Its beginning may be unknown. */
export interface Missing {
  readonly cause: "expired" | "stream-lost";
  /** No message is skipped by continuing after this sequence. */
  readonly sequence: number;
  readonly fromMs: number | undefined;
  readonly toMs: number;
}

/** `position`: where to continue after this step. A step without a message only passes those of other subjects. */
export interface Step {
  readonly position?: Position;
  readonly message?: JsMsg;
  /** Events of the message that the subscriber has handled before. */
  readonly handled?: number | undefined;
  readonly missing?: Missing;
}

export interface Reading {
  readonly manager: JetStreamManager;
  readonly stream: string;
  readonly subject: string;
  readonly from: Cursor;
  /** What the stream has never had. */
  readonly before: Missing | undefined;
  /** The last sequence to read. Without it, the reader waits for further messages. */
  readonly until: number | undefined;
  /** Operators can delete the stream, so the reader does not wait for it for ever. */
  readonly isOptional: boolean;
  /** Present in a search. The reader may pass a message for which it is false. */
  readonly mayHaveEvents: ((message: JsMsg) => boolean) | undefined;
  readonly signal: AbortSignal;
}

/** At most so many messages wait in memory. A search handles them faster than it can ask for more. */
const fetchMessagesMax = { usual: 64, search: 512 } as const;
const fetchMs = 5_000;
const retryMs = 500;
/** So long a reader waits for an optional stream, and for NATS if it has an end or has not begun. */
const patienceMs = 30_000;
/** The server then removes the consumer of a reader that has crashed. */
const abandonedMs = 60_000;
/** Two forms of one timestamp differ by their rounding. */
const roundingMs = 1;

export class StreamReader {
  readonly #reading: Reading;
  #cursor: Cursor;
  /** Messages that the present consumer has delivered. */
  #delivered = 0;
  #hasBegun = false;
  #isDone = false;
  #givesUpAtMs: number | undefined;

  constructor(reading: Reading) {
    this.#reading = reading;
    this.#cursor = reading.from;
  }

  async *steps(): AsyncGenerator<Step, void> {
    if (this.#reading.before !== undefined) yield { missing: this.#reading.before };
    while (!this.#isDone) {
      try {
        yield* this.#consume();
      } catch (error) {
        if (!this.#outlasts(error)) throw error;
        await sleep(retryMs, this.#reading.signal);
      }
    }
  }

  #outlasts(error: unknown): boolean {
    const { until, isOptional } = this.#reading;
    if (!(error instanceof NatsError) || error.code === ErrorCode.PermissionsViolation) return false;
    if (!this.#hasBegun && !mayBeReload(error)) return false;
    const isTurnedOff = isOptional && apiCode(error) === apiCodes.streamNotFound;
    if (this.#hasBegun && until === undefined && !isTurnedOff) return true;
    this.#givesUpAtMs ??= performance.now() + patienceMs;
    return performance.now() < this.#givesUpAtMs;
  }

  /** Reads with one temporary consumer, until a delivery is lost. */
  async *#consume(): AsyncGenerator<Step, void> {
    const { manager, stream, subject, until, signal } = this.#reading;
    const before = await this.#streamInfo();
    yield* this.#noticeRollback(before);
    yield* this.#noticeExpiry(before);
    const adding = manager.consumers.add(stream, {
      ...deliveryFrom(this.#cursor),
      filter_subject: subject,
      ack_policy: AckPolicy.None,
      inactive_threshold: nanos(abandonedMs),
      mem_storage: true,
      num_replicas: 1,
    });
    const added = await abortable(adding, signal);
    this.#hasBegun = true;
    this.#givesUpAtMs = undefined;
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
    const cursor = this.#cursor;
    if (typeof cursor === "string" || !hasExpired(cursor, stream, Date.now())) return;
    const fromMs = timeOf(cursor);
    const toMs = stream.state.messages > 0 ? Date.parse(stream.state.first_ts) : Date.now();
    this.#cursor = { sequence: firstSequence(stream) - 1, atMs: toMs };
    yield { missing: { cause: "expired", sequence: this.#cursor.sequence, fromMs, toMs }, position: this.#cursor };
  }

  /** A stream that was replaced, or has lost writes, uses sequences again. The reader then continues by the time. */
  async *#noticeRollback(info: StreamInfo): AsyncGenerator<Step, void> {
    if (!isPosition(this.#cursor)) return;
    const { sequence, atMs } = this.#cursor;
    if (atMs === undefined) return;
    if (sequence <= info.state.last_seq && ((await this.#storedAtMs(sequence, info)) ?? atMs) <= atMs + roundingMs)
      return;
    this.#cursor = { since: new Date(atMs) };
    yield { missing: { cause: "stream-lost", sequence: 0, fromMs: atMs, toMs: Date.now() } };
  }

  async #storedAtMs(sequence: number, info: StreamInfo): Promise<number | undefined> {
    const { manager, stream, signal } = this.#reading;
    if (sequence < firstSequence(info)) return undefined;
    try {
      return (await abortable(manager.streams.getMessage(stream, { seq: sequence }), signal)).time.getTime();
    } catch (error) {
      if (apiCode(error) === apiCodes.messageNotFound) return undefined;
      throw error;
    }
  }

  #streamInfo(): Promise<StreamInfo> {
    const { manager, stream, signal } = this.#reading;
    return abortable(manager.streams.info(stream), signal);
  }
}
