/** What the npm package exports as `baton/client`. */
import "../runtime/standard-library.ts";

export type { Check, CheckResult } from "../api/check.ts";
export type { DrainEstimate, DrainSample, FlowGroup, FlowGroups, RemapSides, SideCounts } from "../api/drain.ts";
export type { BatonError, ErrorCode } from "../api/error.ts";
export type {
  EvacuateRequest,
  Evacuation,
  EvacuationFilter,
  EvacuationMove,
  EvacuationPhase,
  EvacuationPlan,
  EvacuationRequest,
  Move,
  MoveState,
} from "../api/evacuation.ts";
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
export type {
  AddressUpdate,
  CreateRemapRequest,
  CreateRemapsRequest,
  FlowFilter,
  RemapRequest,
} from "../api/requests.ts";
export type {
  AddressView,
  FloatingAddressView,
  FloatingHostView,
  GatewayView,
  InstanceView,
  MemberView,
  ShardsView,
  ShardView,
} from "../api/views.ts";
export type { Flow, FlowKey, FlowState, Protocol } from "../flow/flow.ts";
export type { Port } from "../flow/port.ts";
export type { ClientOptions } from "../rpc/client/baton-client.ts";
// biome-ignore lint/performance/noBarrelFile: an entry point of the package
export { BatonClient } from "../rpc/client/baton-client.ts";
export type { TlsOptions } from "../rpc/client/client.ts";
export { CallFailed } from "../rpc/client/failover.ts";
export type { CallOptions } from "../rpc/client/leader-calls.ts";
