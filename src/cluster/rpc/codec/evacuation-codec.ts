/** Converts evacuations, their plans and their requests to and from protobuf messages. */

import { isDeepStrictEqual } from "node:util";
import { partsOfCheck } from "../../../core/api/check.ts";
import {
  type DrainRequest,
  drainPolicyOptions,
  type Evacuation,
  type EvacuationMove,
  type EvacuationOrder,
  type EvacuationPhase,
  type EvacuationPlan,
  type EvacuationQuery,
  type EvacuationRequest,
  type MoveState,
  movesMax,
  ownKeyPrefix,
  type PlannedMove,
  parallelDefault,
  parallelMax,
  resumePolicyOptions,
} from "../../../core/api/evacuation.ts";
import { defaultPolicy } from "../../../core/api/policy.ts";
import { receivedCause } from "../../../core/api/released-phrases.ts";
import type { Result } from "../../../core/api/result.ts";
import { cutWithin } from "../../../core/evacuation/time-limit.ts";
import { type PortRange, parsePortWord, portWordForms } from "../../../core/flow/port-range.ts";
import * as proto from "../../gen/baton/v1/evacuation.ts";
import { nodesMax } from "../limits.ts";
import { readEnum } from "./enums.ts";
import {
  decode,
  FieldFault,
  readAddress,
  readCount,
  readId,
  readInteger,
  readList,
  readName,
  readText,
} from "./fields.ts";
import { policyRequestToProto, policyToProto, readPolicy } from "./policy-codec.ts";
import { errorToProto, readError, readIdempotencyKey, readRemap, readRemarks, remapToProto } from "./remap-codec.ts";

const phases: Record<EvacuationPhase, proto.EvacuationPhase> = {
  moving: proto.EvacuationPhase.MOVING,
  draining: proto.EvacuationPhase.DRAINING,
  completed: proto.EvacuationPhase.COMPLETED,
  failed: proto.EvacuationPhase.FAILED,
  stopped: proto.EvacuationPhase.STOPPED,
};

const states: Record<MoveState, proto.MoveState> = {
  waiting: proto.MoveState.WAITING,
  switching: proto.MoveState.SWITCHING,
  draining: proto.MoveState.DRAINING,
  completed: proto.MoveState.COMPLETED,
  failed: proto.MoveState.FAILED,
};

export function queryToProto(request: EvacuationRequest): proto.PlanEvacuationRequest {
  const { source, to = [], policy = {}, undo = false } = request;
  return { source, undo, to: [...to], policy: policyRequestToProto(policy) };
}

/** Throws a FieldFault. Names are read as text: the planner refuses every name that it does not know. */
export function readEvacuationQuery({ source, to, policy, undo }: proto.PlanEvacuationRequest): EvacuationQuery {
  return {
    source: readText("source", source),
    to: readList("to", to, nodesMax, (name, field) => readText(field, name)),
    policy: readPolicy(policy),
    ...(undo && { undo }),
  };
}

/** Throws a FieldFault. */
export function readEvacuationOrder(request: proto.EvacuateRequest): EvacuationOrder {
  return {
    ...readEvacuationQuery(request),
    parallel: readInteger("parallel", request.parallel, 0, parallelMax) || parallelDefault,
    confirmed: readList("confirmed", request.confirmed, movesMax, readMove),
    idempotencyKey: readIdempotencyKey(request.idempotencyKey),
    requestedBy: readText("requested_by", request.requestedBy),
  };
}

const ownEvacuation = { withinMaxMs: 3_600_000, lingerMs: 500 } as const;

/** Throws a FieldFault. All remaps start at once, because each counts its deadline from its own switch. */
export function readOwnEvacuation(request: proto.EvacuateSelfRequest): EvacuationOrder {
  const source = readName("source", request.source);
  const cut = cutWithin(readInteger("within_ms", request.withinMs, 0, ownEvacuation.withinMaxMs));
  return {
    source,
    to: [],
    policy: { ...defaultPolicy, ...cut, onDeadline: "cut", lingerMs: ownEvacuation.lingerMs },
    atShutdown: true,
    parallel: parallelMax,
    confirmed: [],
    idempotencyKey: ownKeyPrefix(source) + readId("idempotency_key", request.idempotencyKey),
    requestedBy: readText("requested_by", request.requestedBy),
  };
}

export function drainToProto(request: DrainRequest): proto.DrainRequest {
  const { undo: _undo, ...query } = queryToProto(request);
  const { resume = false, ignorePorts = [] } = request;
  return { ...query, resume, ignorePorts: [...ignorePorts], idempotencyKey: "", requestedBy: "" };
}

const ignoredRangesMax = 256;

/** Throws a FieldFault. `isOwn`: an agent asks. */
export function readDrainQuery(request: proto.DrainRequest, isOwn: boolean): EvacuationQuery {
  const query = readEvacuationQuery({ ...request, undo: request.resume });
  const allowed: readonly string[] = request.resume ? resumePolicyOptions : drainPolicyOptions;
  const defaults = new Map(Object.entries(defaultPolicy));
  for (const [name, value] of Object.entries(query.policy))
    if (!allowed.includes(name) && !isDeepStrictEqual(value, defaults.get(name)))
      throw new FieldFault("policy", `only about checks${request.resume ? "" : ", deadlines and cuts"}`, name);
  if (isOwn) expectOwnChecks(query);
  const ignorePorts = readList("ignore_ports", request.ignorePorts, ignoredRangesMax, readPortRange);
  return { ...query, drain: { isOwn, ignorePorts } };
}

/** An agent may not leave out a user's checks, or have another host send a request behind its firewall. */
function expectOwnChecks({ undo, policy: { checks = [], skipChecks } }: EvacuationQuery): void {
  const unless = "unless the command runs on a control host or with a user's certificate";
  if (skipChecks) throw new FieldFault("policy.skipChecks", `absent, ${unless}`, "true");
  const request = checks.find((check) => !undo && partsOfCheck(check)?.kind.startsWith("http"));
  if (request !== undefined) throw new FieldFault("policy.checks", `a TCP port or a name, ${unless}`, request);
}

/** Throws a FieldFault. */
export function readDrainOrder(request: proto.DrainRequest, isOwn: boolean): EvacuationOrder {
  return {
    ...readDrainQuery(request, isOwn),
    parallel: parallelMax,
    confirmed: [],
    idempotencyKey: (isOwn ? ownKeyPrefix(request.source) : "") + readIdempotencyKey(request.idempotencyKey),
    requestedBy: readText("requested_by", request.requestedBy),
  };
}

function readPortRange(text: string, field: string): PortRange {
  const range = parsePortWord(text);
  if (range === undefined) throw new FieldFault(field, portWordForms, JSON.stringify(text));
  return range;
}

export function planToProto(plan: EvacuationPlan): proto.EvacuationPlan {
  const { source, policy, moves, underWay, emptied, undo = false } = plan;
  const lists = { moves: [...moves], underWay: underWay.map(remapToProto), emptied: [...emptied] };
  return { source, undo, policy: policyToProto(policy), ...lists };
}

export function planFromProto(message: proto.EvacuationPlan): Result<EvacuationPlan, string> {
  return decode(() => ({
    source: readName("source", message.source),
    policy: readPolicy(message.policy),
    moves: readList("moves", message.moves, movesMax, readMove),
    underWay: readList("under_way", message.underWay, movesMax, readRemap),
    emptied: readList("emptied", message.emptied, nodesMax, (name, field) => readName(field, name)),
    ...(message.undo && { undo: true }),
  }));
}

export function evacuationToProto(evacuation: Evacuation): proto.Evacuation {
  return {
    ...evacuation,
    phase: phases[evacuation.phase],
    startedAtMs: BigInt(evacuation.startedAtMs),
    policy: policyToProto(evacuation.policy),
    moves: evacuation.moves.map(({ state, remap = "", error, adopted = false, ...move }) => ({
      ...move,
      state: states[state],
      remap,
      error: error && errorToProto(error),
      adopted,
    })),
    stopReason: evacuation.stopReason ?? "",
    inUse: evacuation.inUse ?? "",
    warnings: [...(evacuation.warnings ?? [])],
    inUseCause: evacuation.inUseCause ?? "",
    undo: evacuation.undo ?? false,
  };
}

export function evacuationFromProto(message: proto.Evacuation): Result<Evacuation, string> {
  return decode(() => ({
    id: readId("id", message.id),
    source: readName("source", message.source),
    phase: readEnum("phase", phases, message.phase),
    requestedBy: readText("requested_by", message.requestedBy),
    startedAtMs: readCount("started_at_ms", message.startedAtMs),
    parallel: readInteger("parallel", message.parallel, 1, parallelMax),
    policy: readPolicy(message.policy),
    moves: readList("moves", message.moves, movesMax, readEvacuationMove),
    ...(message.warnings.length > 0 && { warnings: readRemarks(message.warnings) }),
    ...(message.inUse !== "" && {
      inUse: readText("in_use", message.inUse),
      inUseCause: receivedCause("inUse", message.inUse, message.inUseCause) ?? "other",
    }),
    ...(message.stopReason !== "" && { stopReason: readText("stop_reason", message.stopReason) }),
    ...(message.undo && { undo: true }),
  }));
}

function readMove({ address, target }: proto.PlannedMove, field: string): PlannedMove {
  return { address: readAddress(`${field}.address`, address), target: readName(`${field}.target`, target) };
}

function readEvacuationMove(message: proto.EvacuationMove, field: string): EvacuationMove {
  return {
    ...readMove(message, field),
    state: readEnum(`${field}.state`, states, message.state),
    ...(message.remap !== "" && { remap: readId(`${field}.remap`, message.remap) }),
    ...(message.error && { error: readError(`${field}.error`, message.error) }),
    ...(message.adopted && { adopted: true }),
  };
}
