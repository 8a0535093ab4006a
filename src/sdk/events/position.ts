/** Where a subscription begins, and how far it has read. */
import { type ConsumerConfig, DeliverPolicy, type JsMsg, millis, type StreamInfo } from "nats";

export type Start =
  | "new"
  | "latest"
  | "all"
  | { readonly after: number }
  | { readonly since: Date }
  | { readonly last: number };

export interface Position {
  /** The last message that the subscriber has handled, or that it has not selected. */
  readonly sequence: number;
  /** When NATS stored that message, if known. It tells the message from a later one with the same sequence. */
  readonly atMs?: number | undefined;
  /** Present if the subscriber has handled only so many events of that message. */
  readonly handled?: number | undefined;
}

/** A position, or a start whose position only the server can find. */
export type Cursor = Position | "latest" | "all" | { readonly since: Date };

/** The default `max_payload` of nats-server. */
const messageBytesMax = 1_048_576;

export function isPosition(cursor: Cursor | undefined): cursor is Position {
  return typeof cursor === "object" && "sequence" in cursor;
}

export function storedAtMs({ info }: JsMsg): number {
  return Math.round(info.timestampNanos / 1e6);
}

export function endOf({ state }: StreamInfo): Position {
  const atMs = Date.parse(state.last_ts);
  // An empty stream may report the year 1 or 1970.
  return { sequence: state.last_seq, atMs: atMs > 0 ? atMs : undefined };
}

export function firstSequence({ state }: StreamInfo): number {
  return state.messages === 0 ? state.last_seq + 1 : state.first_seq;
}

export function nextSequence({ sequence, handled }: Position): number {
  return handled === undefined ? sequence + 1 : sequence;
}

export function cursorAt(start: Start, stream: StreamInfo): Cursor {
  // A sequence, not the policy `new`: that would skip what is published while the connection is lost.
  if (start === "new") return endOf(stream);
  if (typeof start === "string" || "since" in start) return start;
  if ("after" in start) return { sequence: start.after };
  return { sequence: Math.max(firstSequence(stream) - 1, stream.state.last_seq - start.last) };
}

export function deliveryFrom(cursor: Cursor): Partial<ConsumerConfig> {
  if (cursor === "latest") return { deliver_policy: DeliverPolicy.LastPerSubject };
  if (cursor === "all") return { deliver_policy: DeliverPolicy.All };
  if (isPosition(cursor)) return { deliver_policy: DeliverPolicy.StartSequence, opt_start_seq: nextSequence(cursor) };
  return { deliver_policy: DeliverPolicy.StartTime, opt_start_time: cursor.since.toISOString() };
}

/** Whether the stream may have removed messages that come after the cursor. */
export function hasExpired(cursor: Cursor, stream: StreamInfo, nowMs: number): boolean {
  if (typeof cursor === "string") return false;
  if (isPosition(cursor)) return nextSequence(cursor) < firstSequence(stream);
  const { state, config } = stream;
  const sinceMs = cursor.since.getTime();
  if (firstSequence(stream) === 1 || (state.messages > 0 && Date.parse(state.first_ts) <= sinceMs)) return false;
  const isTooOld = config.max_age > 0 && sinceMs < nowMs - millis(config.max_age);
  const isFull = config.max_bytes > 0 && state.bytes + messageBytesMax > config.max_bytes;
  return isTooOld || isFull;
}
