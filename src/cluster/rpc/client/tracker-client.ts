/**
 * Client of the trackers. Every tracker knows which tracker holds which shard. A request goes to the shard's primary,
 * and also to its standby if the primary does not answer within a quarter of a second, fails, or does not know the
 * answer.
 *
 * A call throws the ServiceError of grpc-js, which `fromServiceError` reads, or the abort reason.
 */
import type { FlowAnswer } from "../../../core/flow/answer.ts";
import type { Flow, FlowKey } from "../../../core/flow/flow.ts";
import type { ShardPosition } from "../../../core/node/state.ts";
import type { EndpointList } from "../../../runtime/endpoint.ts";
import { listFlows } from "./list-client.ts";
import { LookupClient } from "./lookup-client.ts";
import { ShardClient } from "./shard-client.ts";
import { type Bounds, TrackerDirectory } from "./tracker-directory.ts";
import type {
  BarrierOutcome,
  CallOptions,
  CountQuery,
  CountsByShard,
  FlowCounts,
  ListOptions,
  ListQuery,
  WatchEvent,
  WatchQuery,
} from "./tracker-queries.ts";
import { WatchClient } from "./watch-client.ts";

const defaultDeadlineMs = 5_000;

export class TrackerClient implements Disposable {
  readonly #directory: TrackerDirectory;
  readonly #lookups: LookupClient;
  readonly #watches: WatchClient;
  readonly #shards: ShardClient;

  /**
   * Endpoints of some trackers, host:port or unix:PATH. One that answers is enough. If none does, `coordinators` are
   * asked which trackers there are.
   */
  constructor(endpoints: EndpointList, coordinators: EndpointList = []) {
    this.#directory = new TrackerDirectory(endpoints, coordinators);
    this.#lookups = new LookupClient(this.#directory);
    this.#watches = new WatchClient(this.#directory);
    this.#shards = new ShardClient(this.#directory);
  }

  /**
   * Returns one answer for each key, in order. Throws only the abort reason: keys that no tracker answered are
   * `unknown`.
   */
  async lookup(
    keys: readonly FlowKey[],
    atLeast: readonly ShardPosition[] = [],
    options: CallOptions = {},
  ): Promise<FlowAnswer[]> {
    return await this.#lookups.lookup(keys, atLeast, boundsOf(options));
  }

  /** All matching flows, in pages. Each shard of the address is read as of one moment. */
  list(query: ListQuery, options: ListOptions = {}): AsyncGenerator<Flow[], void, undefined> {
    return listFlows(this.#directory, query, boundsOf(options), options);
  }

  /**
   * Yields all matching flows, then every change to them, until the signal aborts. Resumes after an interruption. If
   * the tracker no longer knows the changes since then, a new snapshot follows, whose first part is marked.
   */
  watch(query: WatchQuery, { signal }: { readonly signal: AbortSignal }): AsyncGenerator<WatchEvent, void, undefined> {
    return this.#watches.watch(query, signal);
  }

  async count(query: CountQuery, options: CallOptions = {}): Promise<FlowCounts> {
    return await this.#shards.count(query, boundsOf(options));
  }

  /** The counts that have changed in all shards. `cursors`: from the last answer, by shard. */
  async countChanges(cursors: ReadonlyMap<number, string>, options: CallOptions = {}): Promise<CountsByShard> {
    return await this.#shards.countChanges(cursors, boundsOf(options));
  }

  /** Waits until a holder of each shard has applied and stored the positions, at most for `deadlineMs`. */
  async barrier(positions: readonly ShardPosition[], options: CallOptions = {}): Promise<BarrierOutcome> {
    return await this.#shards.barrier(positions, boundsOf(options));
  }

  [Symbol.dispose](): void {
    this.#directory[Symbol.dispose]();
  }
}

function boundsOf({ signal, deadlineMs = defaultDeadlineMs }: CallOptions): Bounds {
  return { signal: signal ?? new AbortController().signal, endMs: performance.now() + deadlineMs };
}
