/**
 * Reads one replica's part of a shared subscription, and acknowledges each message that the subscriber has handled.
 *
 * NATS moves the acknowledgements past expired messages. So the replicas copy the acknowledged position to the bookmark while
 * the stream still has the messages after the bookmark, and report a gap otherwise.
 */
import { AckPolicy, type ConsumerInfo, nanos, type StreamInfo } from "nats";
import { firstSequence } from "../../cluster/bus/stream-reach.ts";
import { abortable } from "../../runtime/abortable.ts";
import { sleep } from "../../runtime/retry.ts";
import type { Attempts } from "./attempts.ts";
import { type Bookmark, saveIntervalMs } from "./bookmark.ts";
import { consumerOf, findConsumer, removeConsumer } from "./durable.ts";
import { HeldMessages } from "./held-messages.ts";
import { findExpiry, findRollback, type Loss, type Missing, positionAt } from "./missing.ts";
import { Patience } from "./patience.ts";
import { type Cursor, deliveryFrom, isPosition, nextSequence, type Position } from "./position.ts";
import { type Delivered, gapOffer, offersOf } from "./received.ts";
import { recordsMax } from "./records.ts";
import type { Redeliveries } from "./redeliveries.ts";
import { type Replica, SharedBatch } from "./shared-batch.ts";
import type { Reading } from "./stream-reader.ts";
import { firstMessageFrom, locate } from "./subject-reads.ts";
import type { Topic } from "./topics.ts";

export interface SharedReading<T> extends Reading {
  readonly topic: Topic<T>;
  readonly bookmark: Bookmark;
  readonly attempts: Attempts<T>;
  readonly redeliveries: Redeliveries<T>;
  readonly onNotice: (text: string) => void;
}

/** NATS gives a message to another replica if its holder is silent for so long. */
const ackWaitMs = 10_000;
const unacknowledgedMax = 10_000;
/** A replica fetches at least one message at a time, and at most this many. */
const fetchMessagesMax = 64;
/** A replica fetches as many messages as it handles in this time, and leaves the others to other replicas. */
const fetchedWorkMs = 100;
/** A batch is always suspected of a crash after so many deliveries without a trace. After fewer, only one in each pause is. */
const untracedMax = 3;
const writeAheadPauseMs = 5_000;
/** While failures get no records, a replica pauses after each, and says so now and then. */
const unrecordedPauseMs = 1_000;
const unrecordedNoticeMs = 60_000;

export class SharedReader<T> {
  readonly #reading: SharedReading<T>;
  /** The bookmark as last seen. NATS loses it with the stream. */
  #cursor: Cursor;
  /** In a stream without gap events, the subscriber learns of a gap only with the next message. */
  #untold: Loss<Position> | undefined;
  #isAfterLoss = false;
  /** The subscriber has failed at a gap event. The bookmark stays before it, while the replicas handle later events. */
  #owesGap = false;
  #fetchMessages = 1;
  #wroteAheadAtMs = Number.NEGATIVE_INFINITY;
  #noticedAtMs = Number.NEGATIVE_INFINITY;

  constructor(reading: SharedReading<T>) {
    this.#reading = reading;
    this.#cursor = reading.from;
  }

  async *events(): AsyncGenerator<Delivered<T>, void> {
    const { before, until, redeliveries, signal } = this.#reading;
    await this.#refreshRecords();
    if (before !== undefined) yield* this.#tell(before);
    const patience = new Patience({ ...this.#reading, follow: until === undefined });
    for (;;) {
      try {
        const position = yield* this.#position();
        const consumer = await abortable(this.#consumer(position), signal);
        const handled = await abortable(this.#advance(position, acknowledgedSequence(consumer)), signal);
        patience.noteSuccess();
        if (until !== undefined && handled >= until) return yield* redeliveries.untilNoneIsLeft();
        if (redeliveries.isDue) yield* redeliveries.look();
        for (const endMs = performance.now() + saveIntervalMs; performance.now() < endMs;)
          if ((yield* this.#fetch(consumer)) === 0) break;
      } catch (error) {
        await patience.outlast(error);
      }
    }
  }

  /** Returns the position up to which the replicas have handled everything, and reports what is missing after it. */
  async *#position(): AsyncGenerator<Delivered<T>, Position> {
    const { manager, stream, bookmark, topic, attempts, signal } = this.#reading;
    const stored = await abortable(bookmark.read(), signal);
    const info = await abortable(manager.streams.info(stream), signal);
    let cursor = stored ?? this.#cursor;
    const rollback = await abortable(findRollback(cursor, info, manager), signal);
    if (rollback !== undefined) {
      yield* this.#tell(rollback.missing);
      await abortable(removeConsumer(bookmark.durable, "shared"), signal);
      cursor = rollback.next;
    }
    const expiry = findExpiry(cursor, info);
    const gap = expiry && gapOffer(topic, expiry.missing);
    this.#owesGap = false;
    this.#untold = gap === undefined ? expiry : undefined;
    if (expiry !== undefined) {
      if (gap === undefined) return expiry.next;
      const retryState = await attempts.retryState(gap);
      this.#owesGap =
        retryState !== undefined && (retryState.waitMs > 0 || !(yield* attempts.once(gap, retryState.attempts)));
      if (this.#owesGap) return expiry.next;
      cursor = expiry.next;
    }
    const position = isPosition(cursor) ? cursor : await abortable(this.#locate(cursor, info), signal);
    this.#cursor = position;
    if (position !== stored) await abortable(bookmark.write(position), signal);
    return position;
  }

  async *#tell(missing: Missing): AsyncGenerator<Delivered<T>, void> {
    const gap = gapOffer(this.#reading.topic, missing);
    if (gap === undefined) this.#isAfterLoss = true;
    else yield* this.#reading.attempts.untilDone(gap);
  }

  #refreshRecords(): Promise<void> {
    return this.#reading.attempts.refresh(isPosition(this.#cursor) ? this.#cursor : undefined);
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
    if (this.#owesGap) return -1;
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
  async *#fetch(info: ConsumerInfo): AsyncGenerator<Delivered<T>, number> {
    const { manager, bookmark, topic, attempts, signal } = this.#reading;
    const consumer = manager.jetstream().consumers.getPullConsumerFor(info);
    using held = new HeldMessages(signal);
    const replica: Replica<T> = {
      ...{ attempts, signal, releaseOthers: held.release },
      writesAhead: (untraced) => this.#writesAhead(untraced),
      isAfterGap: () => this.#isAfterLoss || this.#untold !== undefined,
      noteGapTold: () => {
        this.#isAfterLoss = false;
        this.#untold = undefined;
      },
    };
    let [count, workMs] = [0, 0];
    for await (const message of held.fetch(consumer, this.#fetchMessages)) {
      const [untold, startMs] = [this.#untold, performance.now()];
      const batch = new SharedBatch(message, offersOf(topic, message), replica);
      try {
        yield* batch.events();
      } finally {
        if (batch.writesAhead) this.#wroteAheadAtMs = performance.now();
        if (batch.hasUnrecordedFailure) this.#noticeUnrecorded();
      }
      if (untold !== undefined && this.#untold === undefined) await abortable(bookmark.write(untold.next), signal);
      if (batch.hasUnrecordedFailure) {
        held.release();
        await this.#refreshRecords();
        await sleep(unrecordedPauseMs, signal);
      }
      count++;
      workMs += performance.now() - startMs;
    }
    const fitting = Math.floor((fetchedWorkMs * count) / Math.max(1, workMs));
    this.#fetchMessages = Math.max(1, Math.min(fitting, 2 * count, fetchMessagesMax));
    return count;
  }

  /**
   * A write before each event is slow, and most batches come again only because a replica has given them back. After a crash,
   * NATS delivers first the batch at which the replica was.
   */
  #writesAhead(untraced: number): boolean {
    return untraced >= untracedMax || (untraced > 0 && performance.now() - this.#wroteAheadAtMs >= writeAheadPauseMs);
  }

  #noticeUnrecorded(): void {
    if (performance.now() - this.#noticedAtMs < unrecordedNoticeMs) return;
    this.#noticedAtMs = performance.now();
    const { bookmark, onNotice } = this.#reading;
    onNotice(
      `the subscription ${bookmark.durable.name} can't record a further failed event: it has ${recordsMax}, or NATS refuses; ` +
        "the rest of that event's batch waits with it",
    );
  }
}

export function acknowledgedSequence({ num_ack_pending, delivered, ack_floor }: ConsumerInfo): number {
  return (num_ack_pending === 0 ? delivered : ack_floor).stream_seq;
}
