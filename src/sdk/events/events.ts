/** What the npm package exports as `baton/events`. */

// biome-ignore lint/performance/noBarrelFile: an entry point of the package
export { auditMessage, clusterMessage } from "../../cluster/bus/messages.ts";
export { connectionBatch, connectionEvent } from "../../core/api/connection-events.ts";
export { remapMessage } from "../../core/api/remap-json.ts";
export type { CollectorConsumer, ConsumerOptions } from "./collector-consumer.ts";
export type {
  AuditMessage,
  ClusterMessage,
  ConnectionClosed,
  ConnectionEvent,
  ConnectionGap,
  ConnectionOpened,
  MemberMessage,
  RemapMessage,
} from "./event-types.ts";
export type { FailedEvent } from "./failed-events.ts";
export type { DurableSubscription } from "./listing.ts";
export type { ConnectionsOptions, SubscribeOptions } from "./options.ts";
export type { Delivered, Received } from "./received.ts";
export type { EventsOptions } from "./subscription.ts";
export { BatonEvents } from "./subscription.ts";
export type { BivariantGenerator, BivariantPromise, Subscription } from "./subscription-type.ts";
export type { FlowMessage } from "./topics.ts";
