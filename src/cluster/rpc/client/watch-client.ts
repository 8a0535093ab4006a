/**
 * Watches the flows of an address, and continues after lost connections, crashes of trackers and moves of shards.
 *
 * The flows of an address with several buckets are reported by as many shards. Events of one shard are passed on in
 * their order. Either all shards begin with a snapshot, or none.
 */
import { isSameLayout, type Layout } from "../../../core/flow/layout.ts";
import { merged } from "../../../runtime/merged.ts";
import { sleep } from "../../../runtime/retry.ts";
import { fromServiceError } from "../codec/errors.ts";
import {
  positionsToProto,
  readFlow,
  readPackedFlows,
  readWatchPositions,
  type WatchPosition,
  watchPositionsToProto,
} from "../codec/flow-codec.ts";
import { addressShardToProto } from "../codec/layout-codec.ts";
import { serverStream } from "./client.ts";
import { WatchedFlows } from "./moving-flows.ts";
import type { AddressShards, Bounds, TrackerDirectory } from "./tracker-directory.ts";
import type { WatchEvent, WatchQuery } from "./tracker-queries.ts";

/**
 * Shortest delay before an interrupted watch is opened again. Up to the same time is added at random, so that many
 * watchers do not return together.
 */
const resumeWaitMs = 250;

/** An event of one shard. */
interface Part {
  readonly shard: number;
  readonly kind: WatchEvent["kind"];
  readonly flows: WatchEvent["flows"];
  readonly complete: boolean;
  readonly positions: readonly WatchPosition[];
}

type PositionedEvent = { readonly event: WatchEvent; readonly positions: readonly WatchPosition[] };

/** A shard can't resume at the watch's position, so all shards have to begin with a new snapshot. */
class SnapshotNeeded extends Error {}

export class WatchClient {
  readonly #directory: TrackerDirectory;

  constructor(directory: TrackerDirectory) {
    this.#directory = directory;
  }

  /**
   * Yields all matching flows, then every change to them, until the signal aborts. Resumes after an interruption. If a
   * tracker no longer knows the changes since then, a new snapshot follows, whose first part is marked.
   */
  async *watch(query: WatchQuery, signal: AbortSignal): AsyncGenerator<WatchEvent, void, undefined> {
    let seen: readonly WatchPosition[] = [];
    let layout: Layout | undefined;
    for (;;) {
      try {
        const of = await this.#directory.shardsFor(query.address, query.atLeast ?? [], boundsOf(signal));
        // After a change of the layout, only a new snapshot reveals which flows ended while they moved.
        if (layout === undefined || !isSameLayout(layout, of.layout)) seen = [];
        layout = of.layout;
        for await (const { event, positions } of this.#watchOnce(query, of, seen, signal)) {
          if (event.flows.length > 0 || event.kind === "snapshot") yield event;
          // A watch can't resume from an incomplete snapshot.
          seen = event.kind === "snapshot" && !event.complete ? [] : positions;
        }
      } catch (error) {
        signal.throwIfAborted();
        // The stream may have been reset to before the positions seen. The positions that the caller requires still
        // apply.
        if (error instanceof SnapshotNeeded || fromServiceError(error).code === "TRACKER_BEHIND") seen = [];
      }
      await sleep(resumeWaitMs * (1 + Math.random()), signal);
    }
  }

  async *#watchOnce(
    query: WatchQuery,
    of: AddressShards,
    seen: readonly WatchPosition[],
    signal: AbortSignal,
  ): AsyncGenerator<PositionedEvent, void, undefined> {
    // Old shards before new ones.
    const shards = of.shards.toReversed();
    const ended = new AbortController();
    const stop = AbortSignal.any([signal, ended.signal]);
    const parts = shards.map((shard) => this.#parts(query, { ...of, shard }, seen, stop));
    try {
      const watched = new WatchedFlows(of.layout, await this.#directory.shards(boundsOf(signal)));
      yield* together(shards, parts, seen, watched);
    } finally {
      ended.abort(new Error("the watch has ended"));
      await Promise.allSettled(parts.map((part) => part.return()));
    }
  }

  /** The events of one shard. */
  async *#parts(
    query: WatchQuery,
    of: AddressShards & { readonly shard: number },
    seen: readonly WatchPosition[],
    signal: AbortSignal,
  ): AsyncGenerator<Part, void, undefined> {
    const request = {
      address: query.address,
      owner: query.owner ?? "",
      after: watchPositionsToProto(seen),
      atLeast: positionsToProto(query.atLeast ?? []),
      of: addressShardToProto(of),
      acceptPacked: true,
    };
    const pages = this.#directory.stream(of.shard, boundsOf(signal), (client, stop) =>
      serverStream(client, "watchFlows", request, { signal: stop }),
    );
    for await (const { content, snapshotComplete, packed } of pages) {
      if (content === undefined) continue;
      const flows =
        packed === undefined
          ? content.value.flows.map((flow) => readFlow("flow", flow))
          : readPackedFlows("packed", packed, query.address, request.owner);
      const positions = readWatchPositions("positions", content.value.positions);
      yield { shard: of.shard, kind: content.$case, flows, complete: snapshotComplete, positions };
    }
  }
}

function boundsOf(signal: AbortSignal): Bounds {
  return { signal, endMs: Number.POSITIVE_INFINITY };
}

/** Yields the snapshots of the shards one after the other, then changes as they arrive. */
async function* together(
  shards: readonly number[],
  parts: readonly AsyncGenerator<Part, void, undefined>[],
  seen: readonly WatchPosition[],
  watched: WatchedFlows,
): AsyncGenerator<PositionedEvent, void, undefined> {
  const currentOf = ({ shard, flows }: Part) => flows.filter((flow) => watched.isCurrent(flow, shard));
  const reached = new Map(seen.map((position) => [position.shard, position]));
  const isFresh = !shards.every((shard) => reached.has(shard));
  if (isFresh) reached.clear();
  const note = (positions: readonly WatchPosition[]): readonly WatchPosition[] => {
    for (const position of positions) reached.set(position.shard, position);
    return [...reached.values()];
  };
  let first = true;
  for (const [index, part] of parts.entries()) {
    if (!isFresh) break;
    const isLast = index === parts.length - 1;
    for (let isComplete = false; !isComplete; first = false) {
      const { done, value } = await part.next();
      if (done || value.kind !== "snapshot") throw new SnapshotNeeded("a shard did not send a snapshot");
      isComplete = value.complete;
      const positions = note(value.positions);
      const event = {
        kind: "snapshot",
        flows: currentOf(value),
        first,
        complete: isComplete && isLast,
        positions,
      } as const;
      yield { event, positions };
    }
  }
  for await (const part of merged(parts)) {
    const { kind, complete } = part;
    const flows = currentOf(part);
    const positions = note(part.positions);
    if (kind === "changes") yield { event: { kind, flows, positions }, positions };
    else if (parts.length > 1) throw new SnapshotNeeded("a shard sent a new snapshot");
    else yield { event: { kind, flows, first, complete, positions }, positions };
    first = false;
  }
}
