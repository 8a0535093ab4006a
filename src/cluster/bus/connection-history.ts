/** Reads the stored connection events of one subject. It needs no consumer, which agents may not create. */
import { type ConnectionEvent, connectionBatch, connectionStreamName } from "../../core/api/connection-events.ts";
import type { NatsBus } from "./nats.ts";
import type { StoredMessage } from "./nats-streams.ts";

export type HistoryBus = Pick<NatsBus, "storedMessage">;

/** Longer than an agent collects flow changes for the trackers by default. */
const recentMs = 3_000;
/** More than the gaps of an absence of years, because their periods double. */
const stepsBackMax = 32;

export function lastBatch(bus: HistoryBus, subject: string, signal: AbortSignal): Promise<StoredMessage | undefined> {
  return bus.storedMessage(connectionStreamName, { last_by_subj: subject }, signal);
}

/** Yields the batches up to `last`: all that are retained, or those from the last seconds with events of the agent. */
export async function* batchesUntil(
  bus: HistoryBus,
  last: StoredMessage,
  extent: "all" | "recent",
  signal: AbortSignal,
): AsyncGenerator<readonly ConnectionEvent[]> {
  const read: ReadFrom = (seq) => bus.storedMessage(connectionStreamName, { seq, next_by_subj: last.subject }, signal);
  for (let next = extent === "all" ? 1 : await firstRecent(read, last); next <= last.sequence;) {
    const found = await read(next);
    if (found === undefined || found.sequence > last.sequence) return;
    yield eventsOf(found);
    next = Number(found.sequence) + 1;
  }
}

/** Reads the subject's first message from this sequence on. */
type ReadFrom = (sequence: number) => Promise<StoredMessage | undefined>;

/** Searches backwards past the leader's messages, which it publishes long after the agent has ended. */
async function firstRecent(read: ReadFrom, last: StoredMessage): Promise<number> {
  let anchor: StoredMessage | undefined = last;
  for (let steps = 0; steps < stepsBackMax && anchor !== undefined && isForAbsentAgent(anchor); steps++)
    anchor = await lastBefore(read, anchor, Number.POSITIVE_INFINITY);
  const older = anchor && (await lastBefore(read, anchor, anchor.storedAtMs - recentMs));
  return Number(older?.sequence ?? 0) + 1;
}

function isForAbsentAgent(message: StoredMessage): boolean {
  const newest = eventsOf(message).at(-1);
  return newest?.event === "gap" || (newest?.event === "closed" && newest.end === "lost");
}

/** A binary search for the last message before `later` that was stored before the time. */
async function lastBefore(read: ReadFrom, later: StoredMessage, timeMs: number): Promise<StoredMessage | undefined> {
  let best: StoredMessage | undefined;
  for (let [low, high] = [1, Number(later.sequence)]; low < high;) {
    const middle = Math.floor((low + high) / 2);
    const found = await read(middle);
    if (found === undefined || found.sequence >= later.sequence || found.storedAtMs >= timeMs) high = middle;
    else [best, low] = [found, Number(found.sequence) + 1];
  }
  return best;
}

/** A message that is not valid has none. */
export function eventsOf({ data }: Pick<StoredMessage, "data">): readonly ConnectionEvent[] {
  try {
    return connectionBatch.parse(JSON.parse(new TextDecoder().decode(data))).events;
  } catch {
    return [];
  }
}
