/** What operators see of the events at which a durable subscription has failed, and how they set one aside, ask for it again, or discard it. */
import type { ConsumerInfo } from "nats";
import { runningMaxMs, tooManyAside } from "./attempt.ts";
import { type Durable, unlessAbsent } from "./durable.ts";
import { roundingMs } from "./missing.ts";
import { nextSequence, type Position, type StreamMessage } from "./position.ts";
import { reasonText } from "./reason.ts";
import {
  isRequested,
  type Place,
  parseRecord,
  parseRecordName,
  type RecordKind,
  type Records,
  recordsMax,
  type StoredRecord,
} from "./records.ts";

export interface FailedEvent {
  /** Names the event within its subscription, as in "connections-41-7": the stream, the message, and the index in that. */
  readonly key: string;
  /** `running`: a process is at it again, or has been for some seconds. `failed`: it will come again. */
  readonly state: "running" | "failed" | "set-aside";
  /** How often the subscriber has got it. */
  readonly attempts: number;
  /** When it last failed, or was set aside: milliseconds since the Unix epoch. */
  readonly changedAtMs: number;
  readonly reason?: string;
  /** The event, in its form as JSON. Absent if that is invalid, or has over 2,500 bytes. */
  readonly message?: unknown;
  /** It was set aside, and a user has asked for it again. `attempts` then counts from that request. */
  readonly redelivery?: true;
}

/** An event that is set aside can't be delivered again. */
export class EventUnavailable extends Error {}

export function eventKey(stream: string, { sequence, index }: Omit<Place, "atMs">): string {
  return `${stream.replace("BATON_", "").toLowerCase()}-${sequence}-${index}`;
}

/** `suffix` names the subscription, and `position` is how far it has handled everything. */
export function failedEventsOf(consumers: Iterable<ConsumerInfo>, suffix: string, position: Position): FailedEvent[] {
  const byKey = new Map<string, { readonly sequence: number } & Partial<Record<RecordKind, ConsumerInfo>>>();
  for (const consumer of consumers) {
    const name = parseRecordName(consumer.name);
    if (name?.suffix !== suffix) continue;
    const key = eventKey(consumer.stream_name, name);
    byKey.set(key, { ...byKey.get(key), sequence: name.sequence, [name.kind]: consumer });
  }
  const found = [...byKey].flatMap(([key, own]): FailedEvent[] => {
    const [aside, request] = [parseRecord("aside", own.aside), parseRecord("redelivery", own.redelivery)];
    if (aside && isRequested(aside, request)) return [{ ...pendingEvent(key, request), redelivery: true }];
    if (aside) return [failedEvent(key, "set-aside", aside)];
    const failed = parseRecord("failed", own.failed);
    const isAhead = own.sequence === 0 || own.sequence >= nextSequence(position);
    return failed && isAhead && failed.state !== "handled" ? [pendingEvent(key, failed)] : [];
  });
  return found.sort((one, other) => one.key.localeCompare(other.key, "en", { numeric: true }));
}

function pendingEvent(key: string, record: StoredRecord<"failed">): FailedEvent {
  const isRunning = record.state === "running" && Date.now() - record.changedAtMs < runningMaxMs;
  return isRunning ? failedEvent(key, "running", record) : failedEvent(key, "failed", withCause(record));
}

function withCause(record: StoredRecord<"failed">): StoredRecord<"failed"> {
  return record.state === "failed" ? record : { ...record, reason: record.reason ?? "its process ended or hung" };
}

function failedEvent(key: string, state: FailedEvent["state"], record: StoredRecord<"aside">): FailedEvent {
  const { attempts, changedAtMs, message } = record;
  // Another user may have written the record.
  const reason = reasonText(record.reason);
  return { key, state, attempts, changedAtMs, ...(reason && { reason }), ...(message !== undefined && { message }) };
}

/** The records of one event. */
interface EventRecords {
  readonly name: Omit<Place, "atMs">;
  readonly failed: StoredRecord<"failed"> | undefined;
  readonly aside: StoredRecord<"aside"> | undefined;
  /** Undefined also if it has lapsed. */
  readonly request: StoredRecord<"redelivery"> | undefined;
}

async function readEvent(records: Records, key: string): Promise<EventRecords | undefined> {
  const name = (await records.list()).find((one) => eventKey(records.durable.stream, one) === key.trim().toLowerCase());
  if (name === undefined) return undefined;
  const [failed, aside, request] = await Promise.all([
    records.read("failed", name),
    records.read("aside", name),
    records.read("redelivery", name),
  ]);
  return { name, failed, aside, request: aside && isRequested(aside, request) ? request : undefined };
}

/** Returns false if no event with this key has failed. */
export async function setAside(records: Records, key: string, reason: string | undefined): Promise<boolean> {
  const event = await readEvent(records, key);
  if (event?.aside && !event.request) return true;
  const last = event?.request ?? event?.failed;
  if (event === undefined || last === undefined || last.state === "handled") return false;
  const { attempts, message, atMs } = last;
  // The time must differ from the one in the request, so that the request lapses.
  const changedAtMs = Math.max(Date.now(), (last.setAsideAtMs ?? 0) + 1);
  const record = { attempts, message, changedAtMs, reason: reasonText(reason) ?? withCause(last).reason };
  if (!(await records.write("aside", { ...event.name, atMs }, record))) throw tooManyAside(records.durable.name);
  await records.remove({ ...event.name, kind: "redelivery" });
  return true;
}

/** Returns false if no event with this key is set aside. */
export async function discard(records: Records, key: string): Promise<boolean> {
  const event = await readEvent(records, key);
  if (event?.aside === undefined || event.request !== undefined) return false;
  return await records.removeAside(event.name);
}

/** Leaves a request for the subscription's processes. Returns false if no event with this key is set aside or requested. */
export async function redeliver(records: Records, key: string): Promise<boolean> {
  const event = await readEvent(records, key);
  if (event?.aside === undefined) return false;
  if (event.request !== undefined) return true;
  const { durable } = records;
  const { atMs, changedAtMs: setAsideAtMs, reason, message } = event.aside;
  const place = { ...event.name, atMs };
  if ((await findMessage(durable, place)) === undefined)
    throw new EventUnavailable(`NATS has removed the event ${eventKey(durable.stream, place)}, so it can't come again`);
  const request = { state: "failed", attempts: 0, changedAtMs: Date.now(), setAsideAtMs, reason, message } as const;
  if (await records.write("redelivery", place, request)) return true;
  throw new Error(
    `the subscription ${durable.name} has ${recordsMax} requests for events, which is the limit: start its subscriber`,
  );
}

/** Undefined if the stream no longer has the event's message, or has used its sequence again. */
export async function findMessage({ manager, stream }: Durable, place: Place): Promise<StreamMessage | undefined> {
  if (place.sequence === 0) return undefined;
  const stored = await unlessAbsent(manager.streams.getMessage(stream, { seq: place.sequence }));
  if (stored === undefined || Math.abs(stored.time.getTime() - place.atMs) > roundingMs) return undefined;
  const { seq, subject, data } = stored;
  const info = { timestampNanos: place.atMs * 1e6 };
  return { seq, subject, data, info, string: () => stored.string(), json: () => stored.json() };
}
