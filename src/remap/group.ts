/**
 * Remaps that start together or not at all. The first record of each names all of them, and none begins before all are
 * stored. A leader that finds only some of them aborts those: no node has had an order for them.
 */
import type { RemapRecord } from "./record.ts";

/** Frees the request's key, so that its repetition starts the remaps anew, and tells the others of the group. */
const withdrawnKey = (id: string): string => `withdrawn.${id}`;

/**
 * The next record of each remap whose group was not stored completely. `groups`: the ids of the group, for each remap whose
 * first record is its newest.
 */
export function withdrawals(
  records: readonly RemapRecord[],
  groups: ReadonlyMap<string, readonly string[]>,
  nowMs: number,
): readonly RemapRecord[] {
  if (groups.size === 0) return [];
  const valid = new Set(records.flatMap(({ id, idempotencyKey }) => (idempotencyKey === withdrawnKey(id) ? [] : [id])));
  const message = "the leader changed before all remaps of the request were stored, so none has started";
  return records
    .filter(({ id }) => groups.get(id)?.some((other) => !valid.has(other)))
    .map((record) => ({
      ...record,
      step: record.step + 1,
      idempotencyKey: withdrawnKey(record.id),
      phase: { kind: "aborted", why: { code: "STORE_UNAVAILABLE", message } },
      phaseAtMs: { ...record.phaseAtMs, aborted: nowMs },
    }));
}
