/** What operators see of the events at which a durable subscription has failed, and how they set one aside or discard it. */
import type { ConsumerInfo } from "nats";
import { reasonText, runningMaxMs, tooManyAside } from "./attempt.ts";
import { nextSequence, type Position } from "./position.ts";
import {
  type Place,
  parseRecord,
  parseRecordName,
  type RecordName,
  type Records,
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
}

export function eventKey(stream: string, { sequence, index }: Omit<Place, "atMs">): string {
  return `${stream.replace("BATON_", "").toLowerCase()}-${sequence}-${index}`;
}

/** `suffix` names the subscription, and `position` is how far it has handled everything. */
export function failedEventsOf(consumers: Iterable<ConsumerInfo>, suffix: string, position: Position): FailedEvent[] {
  const found = new Map<string, FailedEvent>();
  for (const consumer of consumers) {
    const name = parseRecordName(consumer.name);
    if (name?.suffix !== suffix) continue;
    const key = eventKey(consumer.stream_name, name);
    const aside = name.kind === "aside" ? parseRecord("aside", consumer) : undefined;
    const isAhead = name.sequence === 0 || name.sequence >= nextSequence(position);
    const failed = name.kind === "failed" && isAhead && !found.has(key) ? parseRecord("failed", consumer) : undefined;
    if (aside) found.set(key, failedEvent(key, "set-aside", aside));
    if (failed === undefined || failed.state === "handled") continue;
    const isRunning = failed.state === "running" && Date.now() - failed.changedAtMs < runningMaxMs;
    found.set(key, failedEvent(key, isRunning ? "running" : "failed", isRunning ? failed : withCause(failed)));
  }
  return [...found.values()].sort((one, other) => one.key.localeCompare(other.key, "en", { numeric: true }));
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

async function recordsWith(records: Records, key: string): Promise<readonly RecordName[]> {
  return (await records.list()).filter((name) => eventKey(records.durable.stream, name) === key.trim().toLowerCase());
}

/** Returns false if no event with this key has failed. */
export async function setAside(records: Records, key: string, reason: string | undefined): Promise<boolean> {
  const names = await recordsWith(records, key);
  if (names.some(({ kind }) => kind === "aside")) return true;
  const failed = names[0] && (await records.read("failed", names[0]));
  if (names[0] === undefined || failed === undefined || failed.state === "handled") return false;
  const { attempts, message, atMs } = failed;
  const record = { attempts, message, changedAtMs: Date.now(), reason: reasonText(reason) ?? withCause(failed).reason };
  if (!(await records.write("aside", { ...names[0], atMs }, record))) throw tooManyAside(records.durable.name);
  return true;
}

/** Returns false if no event with this key is set aside. */
export async function discard(records: Records, key: string): Promise<boolean> {
  const names = await recordsWith(records, key);
  const aside = names.find(({ kind }) => kind === "aside");
  if (aside === undefined) return false;
  // A reader removes the other record when it passes the event. A gap may have been replaced by another one before that.
  if (aside.sequence === 0) await records.remove({ ...aside, kind: "failed" });
  else if (names.some(({ kind }) => kind === "failed")) {
    const failed = await records.read("failed", aside);
    if (failed) await records.write("failed", { ...aside, atMs: failed.atMs }, { ...failed, state: "handled" });
  }
  return await records.remove(aside);
}
