/** What the npm package exports as `baton/client`. */

export type { ClientOptions } from "../../cluster/rpc/client/baton-client.ts";
// biome-ignore lint/performance/noBarrelFile: an entry point of the package
export { BatonClient } from "../../cluster/rpc/client/baton-client.ts";
export type { TlsOptions } from "../../cluster/rpc/client/client.ts";
export { type ConnectionEnds, flowKey } from "../../cluster/rpc/client/connection-ends.ts";
export { CallFailed } from "../../cluster/rpc/client/failover.ts";
export { isInDoubt } from "../../cluster/rpc/client/in-doubt.ts";
export type { CallOptions, ListOptions } from "../../cluster/rpc/client/leader-calls.ts";
export type { OwnerOptions } from "../../cluster/rpc/client/owner-client.ts";
export type { Cause } from "../../core/api/cause.ts";
export type { Check, CheckResult } from "../../core/api/check.ts";
export type { AddressConnections, ClusterAccess, ClusterChange, TableChange } from "../../core/api/cluster-change.ts";
export type {
  DrainEstimate,
  DrainSample,
  FlowGroup,
  FlowGroups,
  RemapSides,
  SideCounts,
} from "../../core/api/drain.ts";
export type { BatonError, ErrorCode } from "../../core/api/error.ts";
export type {
  DrainRequest,
  DrainUndo,
  EvacuateRequest,
  Evacuation,
  EvacuationFilter,
  EvacuationMove,
  EvacuationPhase,
  EvacuationPlan,
  EvacuationRequest,
  MoveState,
  PlannedMove as Move,
  UndoDrainRequest,
} from "../../core/api/evacuation.ts";
export type { RemapGoal } from "../../core/api/goal.ts";
export type {
  ClientEvidence,
  DrainHostRequest,
  HostReport,
  IgnorableCause,
  ResumeHostRequest,
} from "../../core/api/maintenance.ts";
export type { Ownership } from "../../core/api/owner.ts";
export type { ChannelKind, OnDeadline, RemapPolicy, ReturnPath, UnknownPolicy } from "../../core/api/policy.ts";
export type {
  EndCounts,
  Remap,
  RemapChannel,
  RemapFlows,
  RemapOutcome,
  RemapPhase,
  RemapPreview,
  WaitingFor,
} from "../../core/api/remap.ts";
export type {
  AddressUpdate,
  CreateRemapRequest,
  CreateRemapsRequest,
  FlowFilter,
  RemapRequest,
} from "../../core/api/requests.ts";
export type { ControlStatus } from "../../core/api/status.ts";
export type {
  AddressView,
  FloatingAddressView,
  FloatingHostView,
  GatewayView,
  InstanceView,
  MemberView,
  ShardsView,
  ShardView,
} from "../../core/api/views.ts";
export type { Flow, FlowDirection, FlowKey, FlowState, Protocol } from "../../core/flow/flow.ts";
export type { Port } from "../../core/flow/port.ts";
