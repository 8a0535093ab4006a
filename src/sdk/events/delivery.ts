/** Finds where a subscription begins, and starts the reader that suits its kind. */
import type { JetStreamManager, StreamInfo } from "nats";
import { apiCode, apiCodes } from "../../cluster/bus/nats-fault.ts";
import { beganAtMs, completeSinceMs, firstSequence } from "../../cluster/bus/stream-reach.ts";
import { abortable } from "../../runtime/abortable.ts";
import { Attempts } from "./attempts.ts";
import type { Bookmark } from "./bookmark.ts";
import { removeConsumer } from "./durable.ts";
import type { Missing } from "./missing.ts";
import { durableEvents, unnamedEvents } from "./ordered-events.ts";
import { type Cursor, cursorAt, endOf, hasExpired, isPosition, type Start } from "./position.ts";
import type { ReaderLock } from "./reader-lock.ts";
import type { Delivered } from "./received.ts";
import type { Records } from "./records.ts";
import { Redeliveries } from "./redeliveries.ts";
import { despiteReload } from "./reload.ts";
import { SharedReader } from "./shared-reader.ts";
import { type Reading, StreamReader } from "./stream-reader.ts";
import type { Topic } from "./topics.ts";

interface DurableParts {
  readonly bookmark: Bookmark;
  readonly records: Records;
  readonly lock: ReaderLock;
  readonly isShared: boolean;
  readonly onNotice: (text: string) => void;
}

export interface Delivery {
  readonly manager: JetStreamManager;
  readonly durable?: DurableParts | undefined;
  readonly from: Start | Cursor;
  readonly follow: boolean;
  readonly signal: AbortSignal;
}

/** The streams of a new cluster are created within this time of each other. */
const sameStartMs = 30_000;

export async function* deliver<T>(topic: Topic<T>, delivery: Delivery): AsyncGenerator<Delivered<T>, void> {
  const { durable, follow, signal } = delivery;
  try {
    if (durable?.isShared === false) return yield* deliverLocked(topic, delivery, durable);
    const reading = await atStart(() => readingOf(topic, delivery), signal);
    if (durable === undefined) return yield* unnamedEvents({ steps: new StreamReader(reading).steps(), topic, signal });
    using attempts = new Attempts<T>({ ...reading, ...durable, follow });
    const redeliveries = new Redeliveries({ ...durable, topic, attempts, signal });
    yield* new SharedReader({ ...reading, ...durable, topic, attempts, redeliveries }).events();
  } catch (error) {
    if (apiCode(error) !== apiCodes.streamNotFound) throw error;
    const missing = `NATS has no stream ${topic.stream}: start a coordinator, which creates it, or check the servers`;
    throw new Error(topic.whenOff ?? missing, { cause: error });
  }
}

async function* deliverLocked<T>(
  topic: Topic<T>,
  delivery: Delivery,
  durable: DurableParts,
): AsyncGenerator<Delivered<T>, void> {
  const { bookmark, lock } = durable;
  // Reports a missing stream or a wrong selection before it waits.
  const { isOptional } = await atStart(() => readingOf(topic, delivery), delivery.signal);
  for (;;) {
    using held = await lock.acquire({ ...delivery, isOptional });
    const signal = AbortSignal.any([delivery.signal, held.lost]);
    try {
      // Later replicas then begin at the bookmark, and not at their old acknowledgements.
      await atStart(() => removeConsumer(bookmark.durable, "shared"), signal);
      const reading = await atStart(() => readingOf(topic, { ...delivery, signal }), signal);
      using attempts = new Attempts<T>({ ...reading, ...durable, follow: delivery.follow });
      await attempts.refresh(isPosition(reading.from) ? reading.from : undefined);
      const steps = new StreamReader(reading).steps();
      const redeliveries = new Redeliveries({ ...durable, topic, attempts, signal, lock: undefined });
      return yield* durableEvents({ ...reading, steps, topic, bookmark, attempts, redeliveries });
    } catch (error) {
      if (!held.lost.aborted) throw error;
      bookmark.discard();
    } finally {
      await bookmark.finish();
    }
  }
}

function atStart<T>(attempt: () => Promise<T>, signal: AbortSignal): Promise<T> {
  return despiteReload(() => abortable(attempt(), signal), signal);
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
  const { manager, follow, signal } = delivery;
  const bookmark = delivery.durable?.bookmark;
  const isOptional = whenOff !== undefined;
  // A cluster of version 0.4.0 permits no other question about a later stream.
  const names = isOptional ? await streamNames(manager) : [];
  if (isOptional && !names.includes(stream)) throw new Error(whenOff);
  const info = await manager.streams.info(stream);
  const stored = await bookmark?.read();
  const from = stored ?? cursorAt(delivery.from, info);
  if (stored === undefined && delivery.durable) await beginDurable(delivery.durable, from, info);
  const storedEnd = info.state.last_seq;
  const until = follow ? undefined : storedEnd;
  const before =
    elder !== undefined && names.includes(elder) ? await missingBefore(info, from, manager, elder) : undefined;
  return { manager, stream, subject, from, before, until, storedEnd, isOptional, mayHaveEvents, signal };
}

/** The subscription is listed before its first message or gap, and an expiry of that message is a gap. */
async function beginDurable({ bookmark, records }: DurableParts, from: Cursor, info: StreamInfo): Promise<void> {
  // Version 0.6.0 leaves the records when it removes a subscription.
  for (const name of await records.list()) if (name.sequence > 0) await records.remove(name);
  if (isPosition(from)) await bookmark.write(from);
  else if (from === "all" && info.state.messages === 0) await bookmark.write(endOf(info));
  else if (typeof from === "object" && firstSequence(info) > 1 && hasExpired(from, info, Date.now()))
    await bookmark.write({ sequence: 0, atMs: from.since.getTime() });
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
