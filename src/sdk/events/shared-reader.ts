/**
 * Reads one replica's part of a shared subscription, and acknowledges each message that the subscriber has handled.
 *
 * NATS moves the acknowledgements past expired messages. So the replicas copy the acknowledged position to the bookmark while
 * the stream still has the messages after the bookmark, and report a gap otherwise.
 */
import { AckPolicy, type ConsumerInfo, type JsMsg, nanos, type StreamInfo } from "nats";
import { firstSequence } from "../../cluster/bus/stream-reach.ts";
import { abortable } from "../../runtime/abortable.ts";
import { type Bookmark, saveIntervalMs } from "./bookmark.ts";
import { consumerOf, findConsumer, removeConsumer } from "./durable.ts";
import { fetchGroups } from "./fetch-groups.ts";
import { findExpiry, findRollback, type Loss, positionAt } from "./missing.ts";
import { Patience } from "./patience.ts";
import { type Cursor, deliveryFrom, isPosition, nextSequence, type Position } from "./position.ts";
import type { Reading, Step } from "./stream-reader.ts";
import { firstMessageFrom, locate } from "./subject-reads.ts";

export interface SharedReading extends Reading {
  readonly bookmark: Bookmark;
  /** If false, the subscriber learns of a gap only with the next message. */
  readonly hasGapEvents: boolean;
}

/** NATS gives a message to another replica if its holder is silent for so long. */
const ackWaitMs = 10_000;
const progressMs = 2_000;
const unacknowledgedMax = 10_000;
const fetchMs = 1_000;
const fetchMessagesMax = 64;
/** A replica fetches as many messages as it handles in this time, and leaves the others to other replicas. */
const fetchedWorkMs = 100;

export class SharedReader {
  readonly #reading: SharedReading;
  /** Received, and not yet acknowledged. */
  readonly #held = new Set<JsMsg>();
  /** The bookmark as last seen. NATS loses it with the stream. */
  #cursor: Cursor;
  #untold: Loss<Position> | undefined;
  #fetchMessages = 1;

  constructor(reading: SharedReading) {
    this.#reading = reading;
    this.#cursor = reading.from;
  }

  async *steps(): AsyncGenerator<Step, void> {
    const { before, until, signal } = this.#reading;
    if (before !== undefined) yield { missing: before };
    const patience = new Patience({ ...this.#reading, follow: until === undefined });
    for (;;) {
      try {
        const position = yield* this.#position();
        const consumer = await abortable(this.#consumer(position), signal);
        const handled = await abortable(this.#advance(position, acknowledgedSequence(consumer)), signal);
        patience.noteSuccess();
        if (until !== undefined && handled >= until) return;
        for (const endMs = performance.now() + saveIntervalMs; performance.now() < endMs; )
          if ((yield* this.#fetch(consumer)) === 0) break;
      } catch (error) {
        await patience.outlast(error);
      }
    }
  }

  /** Returns the position up to which the replicas have handled everything, and reports what is missing after it. */
  async *#position(): AsyncGenerator<Step, Position> {
    const { manager, stream, bookmark, hasGapEvents, signal } = this.#reading;
    const stored = await abortable(bookmark.read(), signal);
    const info = await abortable(manager.streams.info(stream), signal);
    let cursor = stored ?? this.#cursor;
    const rollback = await abortable(findRollback(cursor, info, manager), signal);
    if (rollback !== undefined) {
      yield { missing: rollback.missing };
      await abortable(removeConsumer(bookmark.durable, "shared"), signal);
      cursor = rollback.next;
    }
    const expiry = findExpiry(cursor, info);
    this.#untold = hasGapEvents ? undefined : expiry;
    if (expiry !== undefined) {
      if (!hasGapEvents) return expiry.next;
      yield { missing: expiry.missing };
      cursor = expiry.next;
    }
    const position = isPosition(cursor) ? cursor : await abortable(this.#locate(cursor, info), signal);
    this.#cursor = position;
    if (position !== stored) await abortable(bookmark.write(position), signal);
    return position;
  }

  async #locate(cursor: Cursor, info: StreamInfo): Promise<Position> {
    const { sequence } = await locate(this.#reading, cursor);
    return { sequence: Math.max(sequence, firstSequence(info) - 1) };
  }

  async #consumer(from: Position): Promise<ConsumerInfo> {
    const { manager, stream, subject, bookmark } = this.#reading;
    return (
      (await findConsumer(bookmark.durable, "shared")) ??
      (await manager.consumers.add(stream, {
        ...deliveryFrom(from),
        durable_name: consumerOf(bookmark.durable, "shared"),
        filter_subject: subject,
        ack_policy: AckPolicy.Explicit,
        ack_wait: nanos(ackWaitMs),
        max_ack_pending: unacknowledgedMax,
      }))
    );
  }

  /** Moves the bookmark to the acknowledgements. Returns the sequence up to which no message waits. */
  async #advance(from: Position, acknowledged: number): Promise<number> {
    const { manager, stream, bookmark } = this.#reading;
    const handled = nextSequence(from) - 1;
    const sequence = await this.#passOtherSubjects(Math.max(handled, acknowledged));
    if (sequence > handled && this.#untold === undefined) {
      const info = await manager.streams.info(stream);
      if (findExpiry(from, info) !== undefined) return handled;
      this.#cursor = await positionAt(sequence, info, manager);
      await bookmark.write(this.#cursor);
    }
    return sequence;
  }

  /** Otherwise the position in a quiet subject would expire, although nothing is missing. */
  async #passOtherSubjects(sequence: number): Promise<number> {
    const { manager, stream } = this.#reading;
    const end = (await manager.streams.info(stream)).state.last_seq;
    if (sequence >= end) return sequence;
    const next = await firstMessageFrom(this.#reading, sequence + 1);
    return next === undefined ? end : next.seq - 1;
  }

  /** Returns the number of messages. */
  async *#fetch(info: ConsumerInfo): AsyncGenerator<Step, number> {
    const { manager, bookmark, signal } = this.#reading;
    const consumer = manager.jetstream().consumers.getPullConsumerFor(info);
    const request = { max_messages: this.#fetchMessages, expires: fetchMs };
    const progress = setInterval(() => signal.aborted || this.#answerHeld("working"), progressMs).unref();
    let [count, workMs] = [0, 0];
    try {
      for await (const group of fetchGroups(consumer, request, signal, (message) => this.#held.add(message))) {
        for (const message of group) {
          const [untold, startMs] = [this.#untold, performance.now()];
          yield { message, ...(untold && { missing: untold.missing }) };
          message.ack();
          this.#held.delete(message);
          count++;
          workMs += performance.now() - startMs;
          this.#untold = undefined;
          if (untold !== undefined) await abortable(bookmark.write(untold.next), signal);
        }
      }
    } finally {
      clearInterval(progress);
      this.#answerHeld("nak");
      this.#held.clear();
    }
    const fitting = Math.floor((fetchedWorkMs * count) / Math.max(1, workMs));
    this.#fetchMessages = Math.max(1, Math.min(fitting, 2 * count, fetchMessagesMax));
    return count;
  }

  #answerHeld(answer: "working" | "nak"): void {
    try {
      for (const message of this.#held) message[answer]();
    } catch {
      // The connection is closed, so NATS will deliver the messages again.
    }
  }
}

export function acknowledgedSequence({ num_ack_pending, delivered, ack_floor }: ConsumerInfo): number {
  return (num_ack_pending === 0 ? delivered : ack_floor).stream_seq;
}
