/** Hands the events of a topic to a subscriber one by one, and notes which ones it has handled. */
import type { JetStreamManager, JsMsg } from "nats";
import { apiCode, apiCodes } from "../../cluster/bus/nats-fault.ts";
import { abortable } from "../../runtime/abortable.ts";
import type { Bookmark } from "./bookmark.ts";
import { cursorAt, isPosition, type Start, storedAtMs } from "./position.ts";
import { despiteReload } from "./reload.ts";
import { type Step, StreamReader } from "./stream-reader.ts";
import type { Topic } from "./topics.ts";

export interface Received<T> {
  readonly message: T;
  /**
   * Position in the stream. Only the last event of a batch has the batch's sequence, and the others the one before. So
   * `from: { after: sequence }` skips no event.
   */
  readonly sequence: number;
  readonly subject: string;
  /** When NATS stored it: milliseconds since the Unix epoch. */
  readonly atMs: number;
  /** NATS no longer has some messages before this one. `connections()` yields a `gap` instead. */
  readonly afterGap?: true;
}

export interface Delivery {
  readonly manager: JetStreamManager;
  readonly bookmark: Bookmark | undefined;
  readonly from: Start;
  readonly follow: boolean;
  readonly signal: AbortSignal;
}

export async function* deliver<T>(topic: Topic<T>, delivery: Delivery): AsyncGenerator<Received<T>, void> {
  const { bookmark, signal } = delivery;
  try {
    let isAfterGap = false;
    const reader = await despiteReload(() => abortable(openReader(topic, delivery), signal), signal);
    for await (const step of reader.steps()) {
      isAfterGap ||= step.missing !== undefined && topic.gapOf === undefined;
      for (const received of eventsIn(step, topic, bookmark)) {
        signal.throwIfAborted();
        yield isAfterGap ? { ...received, afterGap: true } : received;
        isAfterGap = false;
      }
      // The bookmark stays before a gap until the subscriber has learnt of it.
      if (step.position !== undefined && !isAfterGap) bookmark?.note(step.position);
    }
  } catch (error) {
    if (apiCode(error) !== apiCodes.streamNotFound) throw error;
    const missing = `NATS has no stream ${topic.stream}: start a coordinator, which creates it, or check the servers`;
    throw new Error(topic.whenOff ?? missing, { cause: error });
  }
}

export async function streamNames(manager: JetStreamManager): Promise<readonly string[]> {
  const names: string[] = [];
  for await (const name of manager.streams.names()) names.push(name);
  return names;
}

async function openReader<T>({ stream, subject, whenOff }: Topic<T>, delivery: Delivery): Promise<StreamReader> {
  const { manager, bookmark, follow, signal } = delivery;
  // A cluster of version 0.4.0 permits no other question about a later stream.
  if (whenOff !== undefined && !(await streamNames(manager)).includes(stream)) throw new Error(whenOff);
  const info = await manager.streams.info(stream);
  const stored = await bookmark?.read();
  const from = stored ?? cursorAt(delivery.from, info);
  if (stored === undefined && isPosition(from)) await bookmark?.write(from);
  const until = follow ? undefined : info.state.last_seq;
  return new StreamReader({ manager, stream, subject, from, until, isOptional: whenOff !== undefined, signal });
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
