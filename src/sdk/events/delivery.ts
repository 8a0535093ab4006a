/** Hands the events of a topic to a subscriber one by one, and notes which ones it has handled. */
import type { JetStreamManager, JsMsg, StreamInfo } from "nats";
import { apiCode, apiCodes } from "../../cluster/bus/nats-fault.ts";
import { beganAtMs, completeSinceMs } from "../../cluster/bus/stream-reach.ts";
import { abortable } from "../../runtime/abortable.ts";
import type { Bookmark } from "./bookmark.ts";
import { removeConsumer } from "./durable.ts";
import type { Missing } from "./missing.ts";
import { type Cursor, cursorAt, endOf, isPosition, type Start, storedAtMs } from "./position.ts";
import type { ReaderLock } from "./reader-lock.ts";
import { despiteReload } from "./reload.ts";
import { SharedReader } from "./shared-reader.ts";
import { type Reading, type Step, StreamReader } from "./stream-reader.ts";
import type { Topic } from "./topics.ts";

export interface Received<T> {
  /** The event. */
  readonly message: T;
  /**
   * Position in the stream. Only the last event of a batch has the batch's sequence, and the others the one before. So
   * `from: { after: sequence }` skips no event.
   */
  readonly sequence: number;
  /** The subject in NATS. */
  readonly subject: string;
  /** When NATS stored it: milliseconds since the Unix epoch. */
  readonly atMs: number;
  /** NATS no longer has some messages before this one. `connections()` yields a `gap` instead. */
  readonly afterGap?: true;
}

export interface Delivery {
  readonly manager: JetStreamManager;
  readonly bookmark: Bookmark | undefined;
  /** A durable subscription without a lock is shared. */
  readonly lock?: ReaderLock | undefined;
  readonly from: Start | Cursor;
  readonly follow: boolean;
  readonly signal: AbortSignal;
}

/** The streams of a new cluster are created within this time of each other. */
const sameStartMs = 30_000;

export async function* deliver<T>(topic: Topic<T>, delivery: Delivery): AsyncGenerator<Received<T>, void> {
  const { bookmark, lock, signal } = delivery;
  try {
    if (bookmark && lock) return yield* deliverLocked(topic, delivery, bookmark, lock);
    const reading = await atStart(() => readingOf(topic, delivery), signal);
    const hasGapEvents = topic.gapOf !== undefined;
    const reader = bookmark ? new SharedReader({ ...reading, bookmark, hasGapEvents }) : new StreamReader(reading);
    yield* eventsOf(reader.steps(), topic, signal);
  } catch (error) {
    if (apiCode(error) !== apiCodes.streamNotFound) throw error;
    const missing = `NATS has no stream ${topic.stream}: start a coordinator, which creates it, or check the servers`;
    throw new Error(topic.whenOff ?? missing, { cause: error });
  }
}

async function* deliverLocked<T>(
  topic: Topic<T>,
  delivery: Delivery,
  bookmark: Bookmark,
  lock: ReaderLock,
): AsyncGenerator<Received<T>, void> {
  // Reports a missing stream or a wrong selection before it waits.
  const { isOptional } = await atStart(() => readingOf(topic, delivery), delivery.signal);
  for (;;) {
    using held = await lock.acquire({ ...delivery, isOptional });
    const signal = AbortSignal.any([delivery.signal, held.lost]);
    try {
      // Later replicas then begin at the bookmark, and not at their old acknowledgements.
      await atStart(() => removeConsumer(bookmark.durable, "shared"), signal);
      const reading = await atStart(() => readingOf(topic, { ...delivery, signal }), signal);
      return yield* eventsOf(new StreamReader(reading).steps(), topic, signal, bookmark);
    } catch (error) {
      if (!held.lost.aborted) throw error;
      bookmark.discard();
    } finally {
      await bookmark.flush();
    }
  }
}

function atStart<T>(attempt: () => Promise<T>, signal: AbortSignal): Promise<T> {
  return despiteReload(() => abortable(attempt(), signal), signal);
}

async function* eventsOf<T>(
  steps: AsyncIterable<Step>,
  topic: Topic<T>,
  signal: AbortSignal,
  bookmark?: Bookmark,
): AsyncGenerator<Received<T>, void> {
  let isAfterGap = false;
  for await (const step of steps) {
    isAfterGap ||= step.missing !== undefined && topic.gapOf === undefined;
    for (const received of eventsIn(step, topic, bookmark)) {
      signal.throwIfAborted();
      yield isAfterGap ? { ...received, afterGap: true } : received;
      isAfterGap = false;
    }
    // The bookmark stays before a gap until the subscriber has learnt of it.
    if (step.position !== undefined && !isAfterGap) bookmark?.note(step.position);
  }
}

export async function streamNames(manager: JetStreamManager): Promise<readonly string[]> {
  const names: string[] = [];
  for await (const name of manager.streams.names()) names.push(name);
  return names;
}

async function readingOf<T>(
  { stream, subject, whenOff, elder, mayHaveEvents }: Topic<T>,
  delivery: Delivery,
): Promise<Reading> {
  const { manager, bookmark, follow, signal } = delivery;
  const isOptional = whenOff !== undefined;
  // A cluster of version 0.4.0 permits no other question about a later stream.
  const names = isOptional ? await streamNames(manager) : [];
  if (isOptional && !names.includes(stream)) throw new Error(whenOff);
  const info = await manager.streams.info(stream);
  const stored = await bookmark?.read();
  const from = stored ?? cursorAt(delivery.from, info);
  if (stored === undefined && isPosition(from)) await bookmark?.write(from);
  // The subscription is listed before its first message, and an expiry of that message is a gap.
  if (from === "all" && info.state.messages === 0) await bookmark?.write(endOf(info));
  const until = follow ? undefined : info.state.last_seq;
  const before =
    elder !== undefined && names.includes(elder) ? await missingBefore(info, from, manager, elder) : undefined;
  return { manager, stream, subject, from, before, until, isOptional, mayHaveEvents, signal };
}

/** The time in which the cluster existed and the stream did not: it was turned on later, deleted, or not restored. */
async function missingBefore(
  info: StreamInfo,
  from: Cursor,
  manager: JetStreamManager,
  elder: string,
): Promise<Missing | undefined> {
  const toMs = beganAtMs(info);
  if (typeof from === "string" || isPosition(from) || from.since.getTime() >= toMs) return undefined;
  // The reader's gap for expired messages includes that time.
  if (completeSinceMs(info, toMs) !== undefined) return undefined;
  const clusterMs = Date.parse(String((await manager.streams.info(elder)).created));
  if (toMs - clusterMs <= sameStartMs) return undefined;
  return { cause: "stream-lost", sequence: 0, fromMs: Math.max(from.since.getTime(), clusterMs), toMs };
}

function* eventsIn<T>(step: Step, topic: Topic<T>, bookmark: Bookmark | undefined): Generator<Received<T>, void> {
  const { missing, message } = step;
  if (missing !== undefined && topic.gapOf !== undefined)
    yield { message: topic.gapOf(missing), sequence: missing.sequence, subject: topic.subject, atMs: missing.toMs };
  if (message === undefined) return;
  const { seq, subject } = message;
  const atMs = storedAtMs(message);
  const events = validEvents(topic, message);
  let handled = step.handled ?? 0;
  for (const event of events.slice(handled)) {
    handled++;
    yield { message: event, sequence: handled === events.length ? seq : seq - 1, subject, atMs };
    bookmark?.note({ sequence: seq, atMs, handled });
  }
}

function validEvents<T>(topic: Topic<T>, message: JsMsg): readonly T[] {
  try {
    return topic.eventsOf(message);
  } catch (error) {
    const cause = error instanceof Error ? error.message : String(error);
    throw new Error(`message ${message.seq} of ${topic.stream} is not valid: ${cause}`, { cause: error });
  }
}
