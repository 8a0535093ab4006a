/** Where a subscription begins, and how far it has read. */
import { type ConsumerConfig, DeliverPolicy, type JsMsg, type StreamInfo } from "nats";
import { completeSinceMs, firstSequence } from "../../cluster/bus/stream-reach.ts";

export type Start =
  "new" | "latest" | "all" | { readonly after: number } | { readonly since: Date } | { readonly last: number };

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

export function isPosition(cursor: Cursor | undefined): cursor is Position {
  return typeof cursor === "object" && "sequence" in cursor;
}

/** A message of a stream, whether a consumer has delivered it or a request has read it. */
export interface StreamMessage extends Pick<JsMsg, "seq" | "subject" | "data" | "string" | "json"> {
  readonly info: Pick<JsMsg["info"], "timestampNanos">;
}

export function storedAtMs({ info }: StreamMessage): number {
  return Math.round(info.timestampNanos / 1e6);
}

export function endOf({ state }: StreamInfo): Position {
  const atMs = Date.parse(state.last_ts);
  // An empty stream may report the year 1 or 1970.
  return { sequence: state.last_seq, atMs: atMs > 0 ? atMs : undefined };
}

export function nextSequence({ sequence, handled }: Position): number {
  return handled === undefined ? sequence + 1 : sequence;
}

export function cursorAt(start: Start | Cursor, stream: StreamInfo): Cursor {
  // A sequence, not the policy `new`: that would skip what is published while the connection is lost.
  if (start === "new") return endOf(stream);
  if (typeof start === "string" || "since" in start || "sequence" in start) return start;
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
  return cursor.since.getTime() < (completeSinceMs(stream, nowMs) ?? Number.NEGATIVE_INFINITY);
}

/** The time up to which the subscriber has all messages, if it is known. */
export function timeOf(cursor: Exclude<Cursor, string>): number | undefined {
  return isPosition(cursor) ? cursor.atMs : cursor.since.getTime();
}
