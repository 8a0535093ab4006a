/** TrackerService of a coordinator: forwards every request to the trackers that can answer it. */

import type { DetailedError } from "../../../core/api/error.ts";
import type { Result } from "../../../core/api/result.ts";
import { type IpAddress, parseIpAddress } from "../../../core/flow/address.ts";
import { shardsMax } from "../../../core/flow/events.ts";
import type { Assignment as ShardAssignment } from "../../../core/placement/assignment.ts";
import { systemClock } from "../../../runtime/clock.ts";
import {
  type Assignment,
  type BarrierRequest,
  type BarrierResponse,
  type CountFlowsRequest,
  type CountFlowsResponse,
  type FlowPage,
  type FlowWatchPage,
  type ListFlowsRequest,
  type LookupFlowsRequest,
  type LookupFlowsResponse,
  type ShardRows,
  TrackerServiceService,
  type WatchFlowsRequest,
} from "../../gen/baton/v1/tracker.ts";
import type { TrackerClient } from "../client/tracker-client.ts";
import type { CallOptions } from "../client/tracker-queries.ts";
import { causeOf, fromServiceError, isUnreachable } from "../codec/errors.ts";
import { FieldFault, readAddress, readInteger, readList, readName } from "../codec/fields.ts";
import { assignmentToProto, flowToProto, positionsToProto, readPositions } from "../codec/flow-codec.ts";
import { lookupResponse } from "../codec/lookup-answers.ts";
import { keysOf, readLookupKeys } from "../codec/lookup-keys.ts";
import { type CallContext, type OnBug, Refusal, streamHandler, unaryHandler } from "./handler.ts";
import type { Service } from "./server.ts";

/** Longest duration of a call, so that a call without a deadline does not wait forever for an offline tracker. */
const deadlineMaxMs = 30_000;
/** Share of the caller's time that the trackers get. The rest is left for telling the caller that they have not answered. */
const trackersShare = 0.9;
/** How long a listing without a deadline tries to reach a tracker. */
const reachWithinMs = 5_000;
const firstPageMs = 1_000;
const emptyPage: FlowPage = { flows: [], positions: [] };

const trackersOnly: DetailedError = {
  code: "UNSUPPORTED",
  message:
    "a coordinator has no copies of shards: call a tracker, or use ClusterService to list the shards of all trackers",
};

export interface FlowFrontOptions {
  readonly trackers: TrackerClient;
  readonly assignment: (signal: AbortSignal) => Promise<ShardAssignment>;
  /** Has the instances that publish no events publish a snapshot of the address. */
  readonly snapshot?: ((address: IpAddress) => Promise<Result<void>> | undefined) | undefined;
  readonly onBug: OnBug;
}

export function coordinatorFlowService({ trackers, assignment, snapshot, onBug }: FlowFrontOptions): Service {
  return [
    TrackerServiceService,
    {
      lookupFlows: unaryHandler(
        (request: LookupFlowsRequest, context) => answered(() => lookup(trackers, request, context)),
        onBug,
      ),
      listFlows: streamHandler(
        (request: ListFlowsRequest, context) => streamed(list({ trackers, snapshot }, request, context)),
        onBug,
      ),
      watchFlows: streamHandler(
        (request: WatchFlowsRequest, context) => streamed(watch(trackers, request, context)),
        onBug,
      ),
      countFlows: unaryHandler(
        (request: CountFlowsRequest, context) => answered(() => count(trackers, request, context)),
        onBug,
      ),
      barrier: unaryHandler(
        (request: BarrierRequest, context) => answered(() => barrier(trackers, request, context)),
        onBug,
      ),
      getAssignment: unaryHandler(
        (_: object, { signal }) =>
          answered(async (): Promise<Assignment> => assignmentToProto(await assignment(signal))),
        onBug,
      ),
      countChanges: unaryHandler(async () => ({ ok: false, error: trackersOnly }) as const, onBug),
      listReplicas: unaryHandler(async () => ({ ok: false, error: trackersOnly }) as const, onBug),
      transferShard: streamHandler((): AsyncIterable<ShardRows> => {
        throw new Refusal(trackersOnly);
      }, onBug),
    },
  ];
}

async function lookup(
  trackers: TrackerClient,
  request: LookupFlowsRequest,
  context: CallContext,
): Promise<LookupFlowsResponse> {
  const keys = keysOf(readLookupKeys(request));
  const answers = await trackers.lookup(keys, readPositions("at_least", request.atLeast), optionsOf(context));
  return lookupResponse(request, answers);
}

async function* list(
  { trackers, snapshot }: Pick<FlowFrontOptions, "trackers" | "snapshot">,
  request: ListFlowsRequest,
  context: CallContext,
): AsyncGenerator<FlowPage, void, undefined> {
  const query = {
    address: readAddress("address", request.address),
    ...(request.owner !== "" && { owner: readName("owner", request.owner) }),
    ...(request.peer !== "" && { peer: readAddress("peer", request.peer) }),
    ...(request.limit > 0 && { limit: request.limit }),
    atLeast: readPositions("at_least", request.atLeast),
  };
  const taken = await snapshot?.(query.address);
  if (taken?.ok === false) throw new Refusal(taken.error);
  const reasons: string[] = [];
  const patience = Number.isFinite(context.deadlineMs) ? {} : { reachWithinMs };
  // With this option a tracker first compares its copy with the stream. So a current copy answers before one that stalls.
  const onBehind = (reason: string): void => void (request.notices && reasons.push(reason));
  const pages = trackers.list(query, { ...optionsOf(context), ...patience, onBehind });
  try {
    const first = pages.next();
    // Without a first page, the caller would conclude that the coordinator does not answer.
    if (request.notices && (await takesLonger(first, firstPageMs))) yield emptyPage;
    for (let page = await first; ; page = await pages.next()) {
      for (const behind of reasons.splice(0)) yield { ...emptyPage, behind };
      if (page.done) return;
      yield { ...emptyPage, flows: page.value.map(flowToProto) };
    }
  } finally {
    await pages.return();
  }
}

async function takesLonger(work: Promise<unknown>, ms: number): Promise<boolean> {
  const late = Promise.withResolvers<boolean>();
  using _timer = systemClock.after(ms, () => late.resolve(true));
  return await Promise.race([work.then(() => false), late.promise]);
}

/** Sends no positions to the caller, so a watch through a coordinator always begins with a snapshot. */
async function* watch(
  trackers: TrackerClient,
  request: WatchFlowsRequest,
  { signal }: CallContext,
): AsyncGenerator<FlowWatchPage, void, undefined> {
  const query = {
    address: readAddress("address", request.address),
    ...(request.owner !== "" && { owner: readName("owner", request.owner) }),
    atLeast: readPositions("at_least", request.atLeast),
  };
  for await (const event of trackers.watch(query, { signal })) {
    const page = { flows: event.flows.map(flowToProto), positions: [] };
    if (event.kind === "changes") yield { content: { $case: "changes", value: page }, snapshotComplete: false };
    else yield { content: { $case: "snapshot", value: page }, snapshotComplete: event.complete };
  }
}

async function count(
  trackers: TrackerClient,
  request: CountFlowsRequest,
  context: CallContext,
): Promise<CountFlowsResponse> {
  const address = request.address === "" ? undefined : parseIpAddress(request.address);
  if (request.address !== "" && address === undefined)
    throw new FieldFault("address", "an IP address", request.address);
  const shards = readList("shards", request.shards, shardsMax, (shard, field) =>
    readInteger(field, shard, 0, shardsMax - 1),
  );
  const query = { ...(address && { address }), shards, atLeast: readPositions("at_least", request.atLeast) };
  const { counts, positions, complete } = await trackers.count(query, optionsOf(context));
  return {
    counts: counts.map(({ flows, halfOpen, ...of }) => ({ ...of, flows: BigInt(flows), halfOpen: BigInt(halfOpen) })),
    positions: positionsToProto(positions),
    complete,
  };
}

async function barrier(
  trackers: TrackerClient,
  request: BarrierRequest,
  context: CallContext,
): Promise<BarrierResponse> {
  const positions = readPositions("positions", request.positions);
  const outcome = await trackers.barrier(positions, optionsOf(context));
  if (outcome.reached) return { applied: positionsToProto(positions) };
  const behind = outcome.behind.join(",");
  throw new Refusal({
    code: "TRACKER_BEHIND",
    message: `these shards have not reached the requested positions: ${behind}; try again`,
    details: { behind },
  });
}

function optionsOf({ signal, deadlineMs }: CallContext): CallOptions {
  const leftMs = Math.max(1, Math.min(deadlineMaxMs, Math.trunc((deadlineMs - Date.now()) * trackersShare)));
  return { signal, deadlineMs: leftMs };
}

async function answered<T>(work: () => Promise<T>): Promise<Result<T>> {
  try {
    return { ok: true, value: await work() };
  } catch (error) {
    throw errorForCaller(error);
  }
}

async function* streamed<T>(pages: AsyncGenerator<T, void, undefined>): AsyncGenerator<T, void, undefined> {
  try {
    yield* pages;
  } catch (error) {
    throw errorForCaller(error);
  }
}

/** An invalid request is refused with INVALID_ARGUMENT. Silent trackers are named, so that the caller does not blame the coordinator. */
function errorForCaller(error: unknown): unknown {
  if (error instanceof FieldFault) return new Refusal({ code: "INVALID_ARGUMENT", message: error.message });
  const received = fromServiceError(error);
  if (!isUnreachable(received)) return error;
  const message = `no tracker has answered the coordinator (${causeOf(received)}): check the trackers with  baton status`;
  return new Refusal({ code: "TRACKER_BEHIND", message });
}
