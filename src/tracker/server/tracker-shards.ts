/** Calls between trackers: the status of their copies, and the transfer of a shard's rows. */

import type {
  ListReplicasRequest,
  ListReplicasResponse,
  ShardRows,
  TransferShardRequest,
} from "../../cluster/gen/baton/v1/tracker.ts";
import { decode, readInteger, readList } from "../../cluster/rpc/codec/fields.ts";
import { reportToProto } from "../../cluster/rpc/codec/replica-codec.ts";
import { type CallContext, Refusal } from "../../cluster/rpc/server/handler.ts";
import { transferPartBytes, transfersMax } from "../../cluster/rpc/tracker-limits.ts";
import type { Result } from "../../core/api/result.ts";
import { shardsMax } from "../../core/flow/events.ts";
import { DatabaseFault } from "../database-fault.ts";
import type { FlowStore } from "../flow-store.ts";
import type { Tracker } from "../tracker.ts";
import { replicaFor } from "./tracker-wait.ts";

export function listReplicas(tracker: Tracker, request: ListReplicasRequest): Result<ListReplicasResponse> {
  const asked = decode(() => readList("shards", request.shards, shardsMax, readShard));
  if (!asked.ok) return { ok: false, error: { code: "INVALID_ARGUMENT", message: asked.error } };
  const wanted = new Set(asked.value);
  const told = tracker.status().filter(({ shard }) => wanted.size === 0 || wanted.has(shard));
  const { name, endpoint, assignment, transferSteps } = tracker;
  const replicas = new Map(
    told.map(({ shard, phase, lag, flows, complete, committed: applied }) => {
      return [shard, { phase, lag, flows, complete, applied }];
    }),
  );
  const epoch = assignment?.epoch ?? 0n;
  return { ok: true, value: reportToProto({ name, endpoint, epoch, replicas, transferSteps }) };
}

/** The handler of TransferShard, which limits the number of concurrent transfers. */
export function shardTransfers(tracker: Tracker, store: Pick<FlowStore, "rows">) {
  let underWay = 0;
  return async function* (request: TransferShardRequest, { signal }: CallContext): AsyncGenerator<ShardRows> {
    const asked = decode(() => readShard(request.shard, "shard"));
    if (!asked.ok) throw new Refusal({ code: "INVALID_ARGUMENT", message: asked.error });
    replicaFor(tracker, asked.value);
    if (underWay >= transfersMax)
      throw new Refusal({
        code: "LIMIT_EXCEEDED",
        message: `this tracker is already sending ${transfersMax} shards; try again later`,
      });
    underWay++;
    try {
      for await (const rows of store.rows(asked.value, transferPartBytes)) {
        if (signal.aborted) return;
        yield { rows, complete: false };
      }
      yield { rows: [], complete: true };
    } catch (error) {
      if (!(error instanceof DatabaseFault)) throw error;
      throw new Refusal({
        code: "STORE_UNAVAILABLE",
        message: "this tracker can't read its database at the moment; try again later",
      });
    } finally {
      underWay--;
    }
  };
}

function readShard(shard: number, field: string): number {
  return readInteger(field, shard, 0, shardsMax - 1);
}
