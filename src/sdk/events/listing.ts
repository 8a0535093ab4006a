/** Lists the durable subscriptions of a stream, and how far behind each is. */
import type { ConsumerInfo, JetStreamManager, StreamInfo } from "nats";
import { parseBookmark } from "./bookmark.ts";
import { ownerOf } from "./collector-consumer.ts";
import { consumerOf, parseConsumer, suffixOf } from "./durable.ts";
import { type FailedEvent, failedEventsOf } from "./failed-events.ts";
import { hasExpired, nextSequence, type Position } from "./position.ts";
import { holderOf } from "./reader-lock.ts";
import { parseRecordName } from "./records.ts";
import { acknowledgedSequence } from "./shared-reader.ts";
import { firstMessageFrom, locate } from "./subject-reads.ts";

export interface DurableSubscription {
  readonly name: string;
  /** Absent without an identity, for a position of version 0.5.0, and for a consumer that another NATS client has created. */
  readonly user?: string;
  readonly stream: string;
  readonly subject: string;
  /** `nats`: a durable consumer for another NATS client. */
  readonly kind: "single" | "shared" | "nats";
  /** A process reads it now. Processes of version 0.5.0 don't show that. */
  readonly active: boolean;
  /** The process that reads a single subscription, as in "process 4711 on web-1". */
  readonly reader?: string;
  /** Stored messages that it has not handled. A message of connections has one or more events. */
  readonly pendingMessages: number;
  /** When NATS stored the oldest of them: milliseconds since the Unix epoch. */
  readonly oldestPendingAtMs?: number;
  /** NATS has removed messages after its position, so it will get a gap. */
  readonly expired: boolean;
  /** The events that have failed, take long, or are set aside. Absent if there are none. */
  readonly failedEvents?: readonly FailedEvent[];
}

interface Found extends Pick<DurableSubscription, "name" | "kind" | "subject"> {
  readonly user?: string | undefined;
  readonly reader?: string | undefined;
  readonly position: Position;
  readonly failedEvents?: readonly FailedEvent[];
  /** The consumer that has its acknowledgements. */
  readonly acknowledging: ConsumerInfo | undefined;
}

/** Without a user, it lists those of all. */
export async function listDurables(
  manager: JetStreamManager,
  stream: string,
  user: string | undefined,
): Promise<readonly DurableSubscription[]> {
  const consumers = new Map<string, ConsumerInfo>();
  // nats-server 2.9 lists `null` for a consumer that is being removed.
  for await (const consumer of manager.consumers.list(stream) as AsyncIterable<ConsumerInfo | null>)
    if (consumer?.config.durable_name) consumers.set(consumer.name, consumer);
  const info = await manager.streams.info(stream);
  const listed: DurableSubscription[] = [];
  for (const consumer of consumers.values()) {
    const found = subscriptionOf(consumer, consumers);
    if (found && (user === undefined || found.user === user)) listed.push(await measure(found, info, manager));
  }
  return listed;
}

/** Undefined for the further consumers of a subscription. */
function subscriptionOf(consumer: ConsumerInfo, all: ReadonlyMap<string, ConsumerInfo>): Found | undefined {
  const durable = parseConsumer(consumer.name);
  const stored = durable && parseBookmark(all.get(consumerOf(durable, "position")));
  if (durable !== undefined && stored !== undefined) {
    if (durable.part !== "position") return undefined;
    const acknowledging = all.get(consumerOf(durable, "shared"));
    // A replica holds the lock while it gets an event that was set aside.
    const reader = acknowledging ? undefined : holderOf(all.get(consumerOf(durable, "lock")));
    const sequence = Math.max(
      nextSequence(stored.position) - 1,
      acknowledging ? acknowledgedSequence(acknowledging) : 0,
    );
    const failedEvents = failedEventsOf(all.values(), suffixOf(durable), { sequence });
    return { ...durable, ...stored, kind: acknowledging ? "shared" : "single", reader, acknowledging, failedEvents };
  }
  if (durable?.part === "lock" || durable?.part === "forgotten" || parseRecordName(consumer.name)) return undefined;
  const { name, config } = consumer;
  const position = { sequence: acknowledgedSequence(consumer) };
  return {
    name,
    user: ownerOf(consumer),
    kind: "nats",
    subject: config.filter_subject || ">",
    position,
    acknowledging: consumer,
  };
}

async function measure(found: Found, info: StreamInfo, manager: JetStreamManager): Promise<DurableSubscription> {
  const { name, user, kind, subject, reader, position, acknowledging, failedEvents = [] } = found;
  const stream = info.config.name;
  const selected = { manager, stream, subject };
  const pendingMessages = acknowledging
    ? acknowledging.num_pending + acknowledging.num_ack_pending
    : (await locate(selected, position)).count;
  const oldest = pendingMessages === 0 ? undefined : await firstMessageFrom(selected, nextSequence(position));
  return {
    ...{ name, ...(user !== undefined && { user }), stream, subject, kind },
    active: reader !== undefined || (acknowledging !== undefined && isActive(acknowledging)),
    ...(reader !== undefined && { reader }),
    pendingMessages,
    ...(oldest && { oldestPendingAtMs: oldest.time.getTime() }),
    expired: kind !== "nats" && hasExpired(position, info, Date.now()),
    ...(failedEvents.length > 0 && { failedEvents }),
  };
}

/** A replica that is busy has no request open. */
const recentDeliveryMs = 10_000;

function isActive({ push_bound, num_waiting, delivered }: ConsumerInfo): boolean {
  return push_bound || num_waiting > 0 || Date.now() - Date.parse(String(delivered.last_active)) < recentDeliveryMs;
}
