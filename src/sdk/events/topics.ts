/** The published streams, and how the messages of each become events. */
import type { z } from "zod";
import {
  type AuditMessage,
  auditMessage,
  type ClusterMessage,
  clusterMessage,
  isKnownClusterEvent,
} from "../../cluster/bus/messages.ts";
import { withJsonForm, withOwnJsonForm } from "../../cluster/rpc/client/json-form.ts";
import { decodeFlowEventBatch } from "../../cluster/rpc/codec/flow-event-codec.ts";
import { type RemapMessage, remapMessage } from "../../core/api/remap-json.ts";
import { type FlowEventBatch, flowStreamName, flowSubject, flowSubjects } from "../../core/flow/events.ts";
import type { FlowRow } from "../../core/flow/flow.ts";
import type { Missing } from "./missing.ts";
import type { StreamMessage } from "./position.ts";

export interface Topic<T> {
  readonly stream: string;
  readonly subject: string;
  /** Throws if the message is not valid. */
  eventsOf(message: StreamMessage): readonly T[];
  /** Present if the stream has an event for missing messages. */
  gapOf?(missing: Missing): T;
  /** Present if operators can turn the stream off: the error that says so. */
  readonly whenOff?: string;
  /** A stream that is as old as the cluster. If this one is younger, it lacks the time between. */
  readonly elder?: string;
  /** Present in a search, where most messages have no event for the subscriber. */
  readonly mayHaveEvents?: ((message: StreamMessage) => boolean) | undefined;
}

/** Rows can be iterated once more: they are decoded on each pass. As JSON they are a list, and each `bigint` is a string. */
export type FlowMessage = FlowEventBatch<Iterable<FlowRow>>;

export function remapTopic(id = "*"): Topic<RemapMessage> {
  return { stream: "BATON_REMAPS", subject: `baton.remaps.${id}`, eventsOf: (message) => json(remapMessage, message) };
}

export const auditTopic: Topic<AuditMessage> = {
  stream: "BATON_AUDIT",
  subject: "baton.audit.*",
  // Trackers may publish refusals, and no other action.
  eventsOf: (message) =>
    json(auditMessage, message).filter(({ action }) => message.subject === `baton.audit.${action}`),
};

export const clusterTopic: Topic<ClusterMessage> = {
  stream: "BATON_CLUSTER",
  subject: "baton.cluster.*",
  eventsOf: (message) =>
    isKnownClusterEvent(message.subject.slice("baton.cluster.".length)) ? json(clusterMessage, message) : [],
};

export function flowTopic(shard?: number): Topic<FlowMessage> {
  return {
    stream: flowStreamName,
    subject: shard === undefined ? flowSubjects : flowSubject(shard),
    eventsOf: ({ data }) => {
      const batch = decodeFlowEventBatch(data);
      if (!batch.ok) throw new Error(batch.error);
      return [withRowsAsJson(batch.value)];
    },
  };
}

function withRowsAsJson(batch: FlowMessage): FlowMessage {
  const rows = "rows" in batch.body ? batch.body.rows : undefined;
  // The rows stay packed until the subscriber wants them.
  if (rows) Object.defineProperty(rows, "toJSON", { value: () => withJsonForm([...rows]) });
  for (const part of [batch, batch.body]) withOwnJsonForm(part);
  return batch;
}

function json<T>(schema: z.ZodType<T>, message: StreamMessage): readonly T[] {
  return [schema.parse(message.json())];
}
