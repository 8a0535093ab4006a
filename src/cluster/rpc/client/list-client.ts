/** Lists the flows of an address, shard by shard. */
import type { Flow } from "../../../core/flow/flow.ts";
import { fromServiceError } from "../codec/errors.ts";
import { positionsToProto, readFlow } from "../codec/flow-codec.ts";
import { addressShardToProto } from "../codec/layout-codec.ts";
import { serverStream } from "./client.ts";
import { ListedFlows } from "./moving-flows.ts";
import { type AddressShards, type Bounds, leftMs, type TrackerDirectory } from "./tracker-directory.ts";
import { type ListOptions, type ListQuery, layoutAttemptsMax } from "./tracker-queries.ts";

/** A flow that moves to another shard meanwhile is listed once. */
export async function* listFlows(
  directory: TrackerDirectory,
  query: ListQuery,
  bounds: Bounds,
  options: ListOptions,
): AsyncGenerator<Flow[], void, undefined> {
  for (let attempt = 1; ; attempt++) {
    const of = await directory.shardsFor(query.address, query.atLeast ?? [], reaching(bounds, options));
    let listed = 0;
    try {
      for await (const flows of listOnce(directory, query, of, bounds, options)) {
        listed += flows.length;
        yield flows;
      }
      return;
    } catch (error) {
      const mayRepeat = listed === 0 && attempt < layoutAttemptsMax;
      if (!mayRepeat || fromServiceError(error).code !== "LAYOUT_CHANGED") throw error;
    }
  }
}

async function* listOnce(
  directory: TrackerDirectory,
  query: ListQuery,
  of: AddressShards,
  bounds: Bounds,
  options: ListOptions,
): AsyncGenerator<Flow[], void, undefined> {
  const listed = new ListedFlows(of.layout, await directory.shards(bounds));
  let left = query.limit ?? Number.POSITIVE_INFINITY;
  // Asks the old shards before the new ones, so that no moving flow is missed.
  for (const shard of of.shards.toReversed()) {
    const request = {
      address: query.address,
      owner: query.owner ?? "",
      peer: query.peer ?? "",
      limit: query.limit ?? 0,
      atLeast: positionsToProto(query.atLeast ?? []),
      of: addressShardToProto({ shard, layout: of.layout }),
      notices: options.onBehind !== undefined,
    };
    const pages = directory.stream(shard, reaching(bounds, options), (client, signal) =>
      serverStream(client, "listFlows", request, { signal, deadlineMs: leftMs(bounds) }),
    );
    for await (const page of pages) {
      if (page.behind !== undefined) options.onBehind?.(page.behind);
      if (page.flows.length === 0) continue;
      const flows = page.flows
        .map((flow) => readFlow("flow", flow))
        .filter((flow) => listed.isNew(flow, shard))
        .slice(0, left);
      left -= flows.length;
      yield flows;
      if (left === 0) return;
    }
  }
}

/** The limits for finding a tracker that answers. Its answer may take longer. */
function reaching(bounds: Bounds, { reachWithinMs = Number.POSITIVE_INFINITY }: ListOptions): Bounds {
  return { ...bounds, endMs: Math.min(bounds.endMs, performance.now() + reachWithinMs) };
}
