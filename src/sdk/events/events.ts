/** What the npm package exports as `baton/events`. */

// biome-ignore lint/performance/noBarrelFile: an entry point of the package
export { auditMessage, clusterMessage } from "../../cluster/bus/messages.ts";
export { connectionBatch, connectionEvent } from "../../core/api/connection-events.ts";
export { remapMessage } from "../../core/api/remap-json.ts";
export type { Received } from "./delivery.ts";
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
export type { DurableSubscription } from "./listing.ts";
export type { ConnectionsOptions, EventsOptions, SubscribeOptions, Subscription } from "./subscription.ts";
export { BatonEvents } from "./subscription.ts";
export type { FlowMessage } from "./topics.ts";
