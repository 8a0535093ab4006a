/** What operators see of the events at which a durable subscription has failed, and how they set one aside or discard it. */
import type { ConsumerInfo } from "nats";
import { reasonText, runningMaxMs, tooManyAside } from "./attempt.ts";
import { type Mark, type MarkName, type Marks, type Place, parseMark, parseMarkName } from "./marks.ts";
import { nextSequence, type Position } from "./position.ts";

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
    const name = parseMarkName(consumer.name);
    if (name?.suffix !== suffix) continue;
    const key = eventKey(consumer.stream_name, name);
    const aside = name.kind === "aside" ? parseMark("aside", consumer) : undefined;
    const isAhead = name.sequence === 0 || name.sequence >= nextSequence(position);
    const failed = name.kind === "failed" && isAhead && !found.has(key) ? parseMark("failed", consumer) : undefined;
    if (aside) found.set(key, failedEvent(key, "set-aside", aside));
    if (failed === undefined || failed.state === "handled") continue;
    const isRunning = failed.state === "running" && Date.now() - failed.changedAtMs < runningMaxMs;
    found.set(key, failedEvent(key, isRunning ? "running" : "failed", isRunning ? failed : withCause(failed)));
  }
  return [...found.values()].sort((one, other) => one.key.localeCompare(other.key, "en", { numeric: true }));
}

function withCause(mark: Mark<"failed">): Mark<"failed"> {
  return mark.state === "failed" ? mark : { ...mark, reason: mark.reason ?? "its process ended or hung" };
}

function failedEvent(key: string, state: FailedEvent["state"], mark: Mark<"aside">): FailedEvent {
  const { attempts, changedAtMs, message } = mark;
  // Another user may have written the mark.
  const reason = reasonText(mark.reason);
  return { key, state, attempts, changedAtMs, ...(reason && { reason }), ...(message !== undefined && { message }) };
}

async function marksWith(marks: Marks, key: string): Promise<readonly MarkName[]> {
  return (await marks.list()).filter((name) => eventKey(marks.durable.stream, name) === key.trim().toLowerCase());
}

/** Returns false if no event with this key has failed. */
export async function setAside(marks: Marks, key: string, reason: string | undefined): Promise<boolean> {
  const names = await marksWith(marks, key);
  if (names.some(({ kind }) => kind === "aside")) return true;
  const failed = names[0] && (await marks.read("failed", names[0]));
  if (names[0] === undefined || failed === undefined || failed.state === "handled") return false;
  const { attempts, message, atMs } = failed;
  const mark = { attempts, message, changedAtMs: Date.now(), reason: reasonText(reason) ?? withCause(failed).reason };
  if (!(await marks.write("aside", { ...names[0], atMs }, mark))) throw tooManyAside(marks.durable.name);
  return true;
}

/** Returns false if no event with this key is set aside. */
export async function discard(marks: Marks, key: string): Promise<boolean> {
  const names = await marksWith(marks, key);
  const aside = names.find(({ kind }) => kind === "aside");
  if (aside === undefined) return false;
  // A reader removes the other mark when it passes the event. A gap may have been replaced by another one before that.
  if (aside.sequence === 0) await marks.remove({ ...aside, kind: "failed" });
  else if (names.some(({ kind }) => kind === "failed")) {
    const failed = await marks.read("failed", aside);
    if (failed) await marks.write("failed", { ...aside, atMs: failed.atMs }, { ...failed, state: "handled" });
  }
  return await marks.remove(aside);
}
