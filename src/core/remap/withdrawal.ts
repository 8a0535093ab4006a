/**
 * Remaps that a new leader aborts before any node has had an order for them.
 *
 * - The remaps of one request start together or not at all. The first record of each names all of them, and none begins before
 *   all are stored.
 * - A leader that was suspended may store a remap after its successor has begun. It has chosen the links and the private address
 *   without knowing the successor's remaps.
 */
import type { RemapRecord } from "./record.ts";

/** About the remaps whose first record is their newest, by id. */
export interface FirstRecords {
  /** The ids of the remaps that start together with each. */
  readonly groups: ReadonlyMap<string, readonly string[]>;
  /** The record reached the store after one of a later leader. */
  readonly late: ReadonlySet<string>;
}

/** Frees the request's key, so that its repetition starts the remaps anew, and tells the others of the group. */
const withdrawnKey = (id: string): string => `withdrawn.${id}`;

const message = "the leader changed before the request was stored completely, so it has not started: repeat it";

/** The next record of each remap that must not start. */
export function withdrawals(
  records: readonly RemapRecord[],
  { groups, late }: FirstRecords,
  nowMs: number,
): readonly RemapRecord[] {
  if (groups.size === 0 && late.size === 0) return [];
  const valid = new Set(
    records.flatMap(({ id, idempotencyKey }) => (late.has(id) || idempotencyKey === withdrawnKey(id) ? [] : [id])),
  );
  return records
    .filter(({ id }) => late.has(id) || groups.get(id)?.some((other) => !valid.has(other)))
    .map((record) => ({
      ...record,
      step: record.step + 1,
      idempotencyKey: withdrawnKey(record.id),
      phase: { kind: "aborted", why: { code: "STORE_UNAVAILABLE", message } },
      phaseAtMs: { ...record.phaseAtMs, aborted: nowMs },
    }));
}
