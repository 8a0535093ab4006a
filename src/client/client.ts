/** What the npm package exports as `baton/client`. */
import "../runtime/standard-library.ts";

export type { BatonError, ErrorCode } from "../api/error.ts";
export type { RemapGoal } from "../api/goal.ts";
export type { ChannelKind, OnDeadline, RemapPolicy, ReturnPath, UnknownPolicy } from "../api/policy.ts";
export type {
  Remap,
  RemapChannel,
  RemapFlows,
  RemapOutcome,
  RemapPhase,
  RemapPreview,
  WaitingFor,
} from "../api/remap.ts";
export type { CreateRemapRequest, FlowFilter, RemapRequest } from "../api/requests.ts";
export type { AddressView, GatewayView, InstanceView, MemberView, ShardsView, ShardView } from "../api/views.ts";
export type { Flow, FlowKey, FlowState, Protocol } from "../flow/flow.ts";
export type { Port } from "../flow/port.ts";
export type { CallOptions, ClientOptions } from "../rpc/client/baton-client.ts";
// biome-ignore lint/performance/noBarrelFile: an entry point of the package
export { BatonClient } from "../rpc/client/baton-client.ts";
export type { TlsOptions } from "../rpc/client/client.ts";
export { CallFailed } from "../rpc/client/failover.ts";
