/** Finds the messages after a cursor that a stream no longer has. */
import type { JetStreamManager, StreamInfo } from "nats";
import { firstSequence } from "../../cluster/bus/stream-reach.ts";
import { unlessAbsent } from "./durable.ts";
import { type Cursor, hasExpired, isPosition, type Position, timeOf } from "./position.ts";

/** A period whose messages NATS no longer has. Its beginning may be unknown. */
export interface Missing {
  readonly cause: "expired" | "stream-lost";
  /** No message is skipped by continuing after this sequence. */
  readonly sequence: number;
  readonly fromMs: number | undefined;
  readonly toMs: number;
}

export interface Loss<Next extends Cursor> {
  readonly missing: Missing;
  /** Where to continue. */
  readonly next: Next;
}

/** Two forms of one timestamp differ by their rounding. */
export const roundingMs = 1;

export function findExpiry(cursor: Cursor, stream: StreamInfo): Loss<Position> | undefined {
  if (typeof cursor === "string" || !hasExpired(cursor, stream, Date.now())) return undefined;
  const toMs = stream.state.messages > 0 ? Date.parse(stream.state.first_ts) : Date.now();
  const sequence = firstSequence(stream) - 1;
  return { missing: { cause: "expired", sequence, fromMs: timeOf(cursor), toMs }, next: { sequence, atMs: toMs } };
}

/** A stream that was replaced, or has lost writes, uses sequences again. A reader then continues by the time. */
export async function findRollback(
  cursor: Cursor,
  stream: StreamInfo,
  manager: JetStreamManager,
): Promise<Loss<Cursor> | undefined> {
  if (!isPosition(cursor) || cursor.atMs === undefined) return undefined;
  const { sequence, atMs } = cursor;
  if (sequence <= stream.state.last_seq) {
    const present = await positionAt(sequence, stream, manager);
    if ((present.atMs ?? atMs) <= atMs + roundingMs) return undefined;
  }
  return {
    missing: { cause: "stream-lost", sequence: 0, fromMs: atMs, toMs: Date.now() },
    next: { since: new Date(atMs) },
  };
}

/** Has the time of that message, if the stream still has it. */
export async function positionAt(sequence: number, stream: StreamInfo, manager: JetStreamManager): Promise<Position> {
  if (sequence < firstSequence(stream)) return { sequence };
  const message = await unlessAbsent(manager.streams.getMessage(stream.config.name, { seq: sequence }));
  return { sequence, atMs: message?.time.getTime() };
}
