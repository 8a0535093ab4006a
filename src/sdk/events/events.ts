/** What the npm package exports as `baton/events`. */

export type { AuditMessage, ClusterMessage, MemberMessage } from "../../cluster/bus/messages.ts";
// biome-ignore lint/performance/noBarrelFile: an entry point of the package
export { auditMessage, clusterMessage } from "../../cluster/bus/messages.ts";
export type {
  ConnectionClosed,
  ConnectionEvent,
  ConnectionGap,
  ConnectionOpened,
} from "../../core/api/connection-events.ts";
export { connectionBatch, connectionEvent } from "../../core/api/connection-events.ts";
export type { RemapMessage } from "../../core/api/remap-json.ts";
export { remapMessage } from "../../core/api/remap-json.ts";
export type { Received } from "./delivery.ts";
export type { ConnectionsOptions, EventsOptions, SubscribeOptions } from "./subscription.ts";
export { BatonEvents } from "./subscription.ts";
export type { FlowMessage } from "./topics.ts";
