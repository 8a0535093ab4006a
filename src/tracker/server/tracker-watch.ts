/**
 * WatchFlows: sends a snapshot of the matching flows and then every change to them. A watcher that resumes gets only
 * the changes since its position.
 *
 * A watch is ended if its reader is too slow, if the shard is rebuilt or moves to another tracker, and if the address
 * gets another layout. The watcher then resumes; a new snapshot costs less than an unlimited queue.
 *
 * Only the last page of a change carries the new position, so a watcher that received some of the pages resumes from
 * before the change.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import type { FlowWatchPage, WatchFlowsRequest } from "../../cluster/gen/baton/v1/tracker.ts";
import { decode, readAddress, readName } from "../../cluster/rpc/codec/fields.ts";
import {
  flowToProto,
  packFlows,
  readPositions,
  readWatchPositions,
  type WatchPosition,
  watchPositionsToProto,
} from "../../cluster/rpc/codec/flow-codec.ts";
import { readOptionalLayout } from "../../cluster/rpc/codec/layout-codec.ts";
import { type CallContext, Refusal } from "../../cluster/rpc/server/handler.ts";
import {
  flowsPerPage,
  packedFlowsPerPage,
  unreadChangesMax,
  unreportedChangesMax,
} from "../../cluster/rpc/tracker-limits.ts";
import type { DetailedError } from "../../core/api/error.ts";
import type { Result } from "../../core/api/result.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { Flow } from "../../core/flow/flow.ts";
import type { Layout } from "../../core/flow/layout.ts";
import type { FlowChanges } from "../flow-changes.ts";
import type { FlowQuery } from "../owner-index.ts";
import type { FlowFeed, ShardReplica } from "../replica.ts";
import type { Tracker } from "../tracker.ts";
import { caughtUp, checkPlace, layoutError, movedError, pagesOf, shardAsked } from "./tracker-wait.ts";

interface Asked {
  readonly query: FlowQuery;
  readonly after: readonly WatchPosition[];
  readonly atLeast: ReturnType<typeof readPositions>;
  readonly layout: Layout;
  readonly acceptsPacked: boolean;
}

export async function* watchFlows(
  tracker: Tracker,
  request: WatchFlowsRequest,
  context: CallContext,
): AsyncGenerator<FlowWatchPage> {
  const asked = readRequest(request);
  if (!asked.ok) throw new Refusal({ code: "INVALID_ARGUMENT", message: asked.error });
  const { query, after, atLeast, layout } = asked.value;
  const wanted = shardAsked(tracker, query.address, layout, request.of?.shard);
  const replica = await caughtUp(tracker, wanted, [...atLeast, ...after], context);
  checkPlace(tracker, replica, query.address, layout);
  const { shard } = replica;
  const log = tracker.changesOf(shard);
  const { history } = log;
  const changes = new UnreadChanges(query, {
    moved: () => movedError(tracker, shard),
    layoutsChanged: () => layoutError(tracker, query.address),
  });
  using _feed = replica.subscribe(changes);
  const from = after.find((position) => position.shard === shard);
  const missed = from?.history === undefined ? undefined : log.since(from.history, from.sequence, query);
  let position: WatchPosition = { shard, sequence: replica.table.sequence, history };
  if (from === undefined || missed === undefined) yield* snapshotPages(replica, asked.value, position);
  else yield* changePages(missed, from, position);
  for (;;) {
    const { flows, sequence } = await changes.next(context.signal);
    const reached = { shard, sequence, history };
    yield* changePages(flows, position, reached);
    position = reached;
  }
}

function readRequest(request: WatchFlowsRequest): Result<Asked, string> {
  return decode(() => ({
    query: {
      address: readAddress("address", request.address),
      ...(request.owner === "" ? {} : { owner: readName("owner", request.owner) }),
    },
    after: readWatchPositions("after", request.after),
    atLeast: readPositions("at_least", request.atLeast),
    layout: readOptionalLayout("of.layout", request.of?.layout),
    acceptsPacked: request.acceptPacked === true && request.owner !== "",
  }));
}

async function* snapshotPages(
  replica: ShardReplica,
  { query, acceptsPacked }: Asked,
  position: WatchPosition,
): AsyncGenerator<FlowWatchPage> {
  const positions = watchPositionsToProto([position]);
  for (const { items, isLast } of pagesOf(
    replica.table.flowsOf(query),
    acceptsPacked ? packedFlowsPerPage : flowsPerPage,
  )) {
    // A page takes some milliseconds. Other calls run in between.
    await nextTurn();
    const packed = acceptsPacked ? packFlows(items) : undefined;
    yield {
      content: { $case: "snapshot", value: { flows: packed === undefined ? items.map(flowToProto) : [], positions } },
      packed,
      snapshotComplete: isLast,
    };
  }
}

async function* changePages(
  flows: readonly Flow[],
  before: WatchPosition,
  reached: WatchPosition,
): AsyncGenerator<FlowWatchPage> {
  for (const { items, isLast } of pagesOf(flows)) {
    const positions = watchPositionsToProto([isLast ? reached : before]);
    yield {
      content: { $case: "changes", value: { flows: items.map(flowToProto), positions } },
      snapshotComplete: false,
    };
    if (!isLast) await nextTurn();
  }
}

/** The errors that end a watch. */
interface Reasons {
  readonly moved: () => DetailedError;
  readonly layoutsChanged: () => DetailedError;
}

class UnreadChanges implements FlowFeed {
  readonly #query: FlowQuery;
  readonly #reasons: Reasons;
  #flows: Flow[] = [];
  /** Changes since the last page that did not match the query. */
  #others = 0;
  #sequence = 0n;
  #refusal: Refusal | undefined;
  #wake: (() => void) | undefined;

  constructor(query: FlowQuery, reasons: Reasons) {
    this.#query = query;
    this.#reasons = reasons;
  }

  changed(changes: FlowChanges, sequence: bigint): void {
    if (this.#refusal !== undefined) return;
    const before = this.#flows.length;
    for (const flow of changes.matching(this.#query)) this.#flows.push(flow);
    this.#others += changes.length - (this.#flows.length - before);
    this.#sequence = sequence;
    if (this.#flows.length > unreadChangesMax)
      this.#refuse({
        code: "LIMIT_EXCEEDED",
        message: `the watcher left more than ${unreadChangesMax} changes unread; start the watch again`,
      });
    if (this.#isPageDue) this.#wake?.();
  }

  reset(): void {
    this.#refuse({ code: "STORE_UNAVAILABLE", message: "the shard is being rebuilt; start the watch again" });
  }

  moved(): void {
    this.#refuse(this.#reasons.moved());
  }

  layoutsChanged(addresses: ReadonlySet<IpAddress>): void {
    if (addresses.has(this.#query.address)) this.#refuse(this.#reasons.layoutsChanged());
  }

  async next(signal: AbortSignal): Promise<{ readonly flows: readonly Flow[]; readonly sequence: bigint }> {
    while (!this.#isPageDue && this.#refusal === undefined) {
      signal.throwIfAborted();
      const { promise, resolve } = Promise.withResolvers<void>();
      const wake = (): void => resolve();
      this.#wake = wake;
      signal.addEventListener("abort", wake, { once: true });
      await promise;
      signal.removeEventListener("abort", wake);
    }
    if (this.#refusal !== undefined) throw this.#refusal;
    const flows = this.#flows;
    this.#flows = [];
    this.#others = 0;
    return { flows, sequence: this.#sequence };
  }

  /**
   * A page is also due after many changes of other flows. Otherwise the change log might no longer reach back to the
   * watcher's position when the watcher resumes.
   */
  get #isPageDue(): boolean {
    return this.#flows.length > 0 || this.#others >= unreportedChangesMax;
  }

  #refuse(error: DetailedError): void {
    this.#refusal = new Refusal(error);
    this.#flows = [];
    this.#wake?.();
  }
}
