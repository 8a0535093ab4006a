/**
 * The durable consumers of programs that read from NATS themselves, such as log collectors.
 *
 * Such a program is given the consumer's name, so that name is the user's own word. The description says who owns it.
 */

import { randomUUID } from "node:crypto";
import { AckPolicy, type ConsumerInfo, nanos } from "nats";
import { afterChange } from "../../cluster/rpc/client/in-doubt.ts";
import { fields, flag, oneOf, text } from "../../cluster/rpc/options/values.ts";
import { isConsumerName } from "../../core/api/name.ts";
import { parseBookmark } from "./bookmark.ts";
import { connectionTopic } from "./connection-topic.ts";
import { type Durable, findConsumer, parseConsumer, suffixOf, unlessAbsent } from "./durable.ts";
import { start } from "./options.ts";
import { cursorAt, deliveryFrom, type Start } from "./position.ts";
import { parseRecordName } from "./records.ts";
import { auditTopic, clusterTopic, remapTopic, type Topic } from "./topics.ts";

const topics = {
  connections: connectionTopic,
  remaps: () => remapTopic(),
  audit: () => auditTopic,
  cluster: () => clusterTopic,
} as const satisfies Record<string, (address?: string) => Topic<unknown>>;

export interface ConsumerOptions {
  /** Default: `connections`. */
  readonly events?: "connections" | "remaps" | "audit" | "cluster" | undefined;
  /** Only the connections of this public or floating address. */
  readonly address?: string | undefined;
  /** The first message. Default: `all`. */
  readonly from?: Start | undefined;
  /** NATS pushes the messages to a queue group with the consumer's name. Only the role `collect` can receive them. */
  readonly push?: boolean | undefined;
}

export interface CollectorConsumer {
  readonly name: string;
  readonly stream: string;
  readonly subject: string;
  readonly delivery: "pull" | "push";
  /** False if it existed already. */
  readonly created: boolean;
}

/** A collector may acknowledge a message only when its own output has taken it. */
const ackWaitMs = 60_000;
const unacknowledgedMax = 1_000;
const beforeOwner = "baton: consumer of ";

export function ownerOf({ config }: ConsumerInfo): string | undefined {
  return config.description?.startsWith(beforeOwner) ? config.description.slice(beforeOwner.length) : undefined;
}

const consumerOptions = fields<ConsumerOptions>({
  events: oneOf(Object.keys(topics) as (keyof typeof topics)[]),
  address: text,
  from: start,
  push: flag,
});

function topicOf({ events = "connections", address }: ConsumerOptions): Topic<unknown> {
  if (address !== undefined && events !== "connections")
    throw new Error(`only connections have an address, not ${events}`);
  return topics[events](address);
}

/** `streams`: those that exist. */
export async function addCollectorConsumer(
  owned: Omit<Durable, "stream">,
  streams: readonly string[],
  given: ConsumerOptions,
): Promise<CollectorConsumer> {
  const options = consumerOptions("", given);
  const { manager, name, user } = owned;
  const { stream, subject, whenOff } = topicOf(options);
  if (parseConsumer(name) || parseRecordName(suffixOf(owned)))
    throw new Error(`baton keeps names that begin like ${name} for its own consumers: choose another`);
  if (!streams.includes(stream)) throw new Error(whenOff ?? `NATS has no stream ${stream}: start a coordinator`);
  const wanted = { name, stream, subject, delivery: options.push ? "push" : "pull" } as const;
  const present = await unlessAbsent(manager.consumers.info(stream, name));
  if (present !== undefined) {
    const difference = differenceOf(present, wanted, user);
    if (difference === undefined) return { ...wanted, created: false };
    throw new Error(`the consumer ${name} exists, and ${difference}: choose another name, or remove it first`);
  }
  if (await findConsumer({ ...owned, stream }, "position"))
    throw new Error(`the durable subscription ${name} exists: choose another name, or remove it first`);
  const config = {
    ...deliveryFrom(cursorAt(options.from ?? "all", await manager.streams.info(stream))),
    durable_name: name,
    ...(user !== undefined && { description: beforeOwner + user }),
    filter_subject: subject,
    ack_policy: AckPolicy.Explicit,
    ack_wait: nanos(ackWaitMs),
    max_ack_pending: unacknowledgedMax,
    // The accounts of collectors import the inboxes that have one part after the prefix.
    ...(options.push && { deliver_subject: `_INBOX.${randomUUID()}`, deliver_group: name }),
  };
  await afterChange(() => manager.consumers.add(stream, config));
  return { ...wanted, created: true };
}

function differenceOf(
  present: ConsumerInfo,
  wanted: Omit<CollectorConsumer, "created">,
  user: string | undefined,
): string | undefined {
  const { filter_subject, deliver_subject } = present.config;
  const delivery = deliver_subject ? "push" : "pull";
  if (ownerOf(present) !== user) return `belongs to ${ownerOf(present) ?? "no user"}`;
  if (filter_subject !== wanted.subject) return `reads ${filter_subject || "all subjects"}`;
  return delivery === wanted.delivery ? undefined : `is a ${delivery} consumer`;
}

/** Returns false if the user has no consumer of this name in the stream. It removes no part of a durable subscription. */
export async function removeCollectorConsumer(durable: Durable): Promise<boolean> {
  const { manager, stream, name, user } = durable;
  if (!isConsumerName(name)) throw new Error(`${JSON.stringify(name)} is not a durable name, nor that of a consumer`);
  const consumer = await unlessAbsent(manager.consumers.info(stream, name));
  if (!consumer?.config.durable_name || ownerOf(consumer) !== user || parseRecordName(name)) return false;
  const part = parseConsumer(name);
  if (part && parseBookmark(await findConsumer({ ...durable, ...part }, "position"))) return false;
  return (await unlessAbsent(manager.consumers.delete(stream, name))) ?? false;
}
