/** Turns the batches of the connection stream into single events, and what can't be read into gaps. */
import {
  type ConnectionEvent,
  type ConnectionGap,
  connectionEvent,
  connectionStreamName,
  connectionSubject,
  connectionSubjects,
  type GapCause,
} from "../../core/api/connection-events.ts";
import { timeText } from "../../core/api/json.ts";
import { type IpAddress, parseIpAddress } from "../../core/flow/address.ts";
import { BatchExcerpt } from "./batch-excerpt.ts";
import { type StreamMessage, storedAtMs } from "./position.ts";
import { auditTopic, type Topic } from "./topics.ts";

const knownEvents: readonly string[] = connectionEvent.options.map(({ shape }) => shape.event.value);

export function connectionTopic(written?: string, containing?: readonly string[]): Topic<ConnectionEvent> {
  const address = written === undefined ? undefined : parseIpAddress(written.trim());
  if (written !== undefined && address === undefined)
    throw new Error(`${JSON.stringify(written)} is not an IP address`);
  const excerpt = containing && new BatchExcerpt(containing);
  const subject = address === undefined ? connectionSubjects : connectionSubject(address);
  return {
    stream: connectionStreamName,
    mayHaveEvents: excerpt && (({ data }) => excerpt.mayHaveEvents(data)),
    elder: auditTopic.stream,
    subject,
    eventsOf: (message) => eventsOf(message, excerpt),
    gapOf: ({ cause, fromMs = 0, toMs }) => gap(cause, fromMs, Math.max(fromMs, toMs)),
    whenOff:
      'connection events are off in this cluster: add "connectionEvents: true" to the configuration of a coordinator ' +
      "(/etc/baton/coordinator.yaml), and restart it",
  };
}

/** Throws nothing, because one bad message would otherwise stop a durable subscription for ever. */
function eventsOf(message: StreamMessage, excerpt: BatchExcerpt | undefined): readonly ConnectionEvent[] {
  const entries = entriesOf(message, excerpt)?.filter((entry) => !isOfLaterVersion(entry));
  const events = (entries ?? []).flatMap((entry) => {
    const { data } = connectionEvent.safeParse(entry);
    // NATS checks that an agent publishes under its own name, but not the names within the message.
    return data && connectionSubject(data.address as IpAddress, data.instance) === message.subject ? [data] : [];
  });
  if (events.length === entries?.length) return events;
  const atMs = storedAtMs(message);
  const count = entries && { count: entries.length - events.length };
  return [...events, { ...gap("unreadable", atMs, atMs), id: `unreadable-${atMs}-${message.seq}`, ...count }];
}

function entriesOf(message: StreamMessage, excerpt: BatchExcerpt | undefined): readonly unknown[] | undefined {
  try {
    const { events } = JSON.parse(excerpt?.of(message.data) ?? message.string()) as { readonly events?: unknown };
    return Array.isArray(events) ? events : undefined;
  } catch {
    return undefined;
  }
}

function isOfLaterVersion(entry: unknown): boolean {
  const event = (entry as { readonly event?: unknown } | null)?.event;
  return typeof event === "string" && !knownEvents.includes(event);
}

function gap(cause: GapCause, fromMs: number, toMs: number): ConnectionGap {
  const to = timeText(toMs);
  return { event: "gap", id: `${cause}-${fromMs}-${toMs}`, at: to, from: timeText(fromMs), to, cause };
}
