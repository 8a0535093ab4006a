/** What the npm package exports as `baton/events`. */
import "../runtime/standard-library.ts";

export type { RemapMessage } from "../api/remap-json.ts";
// biome-ignore lint/performance/noBarrelFile: an entry point of the package
export { remapMessage } from "../api/remap-json.ts";
export type { AuditMessage, ClusterMessage, MemberMessage } from "./messages.ts";
export { auditMessage, clusterMessage } from "./messages.ts";
export type { EventsOptions, FlowMessage, Received, SubscribeOptions } from "./subscription.ts";
export { BatonEvents } from "./subscription.ts";
