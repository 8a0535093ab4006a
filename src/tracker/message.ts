/** Applies one message of the event stream to a table, both live and when a stored shard is loaded. Pure. */
import { decodeFlowEventBatch } from "../cluster/rpc/codec/flow-event-codec.ts";
import type { Applied, ShardTable } from "./table.ts";

export type AppliedMessage =
  | (Applied & { readonly instance: string })
  /** The message is invalid. The table has only advanced its position. */
  | { readonly kind: "skipped"; readonly reason: string };

export function applyMessage(table: ShardTable, shard: number, sequence: bigint, data: Uint8Array): AppliedMessage {
  const batch = decodeFlowEventBatch(data);
  if (batch.ok && batch.value.shard === shard) {
    const { instance } = batch.value;
    return { ...table.apply(sequence, batch.value), instance };
  }
  table.skip(sequence);
  return { kind: "skipped", reason: batch.ok ? `it belongs to shard ${batch.value.shard}` : batch.error };
}
