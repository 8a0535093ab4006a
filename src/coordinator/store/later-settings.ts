/**
 * Keeps what version 0.3.0 can't read out of the parts of records that it reads. Ended remaps and replaced settings stay in the
 * store for long, and that version refuses a store with one unknown value.
 */
import { isUrlCheck } from "../../core/api/check.ts";
import type { RemapPolicy } from "../../core/api/policy.ts";
import type { InventoryEntry } from "../../core/inventory/inventory.ts";

function earlierChecks(all: readonly string[] = []): { readonly checks?: readonly string[] } {
  const checks = all.filter((check) => !isUrlCheck(check));
  return checks.length === 0 ? {} : { checks };
}

export function withEarlierPolicy<T extends { readonly policy: RemapPolicy }>(record: T): T {
  const { skipChecks: _skip, skipSegmentProof: _skipProof, checks, ...policy } = record.policy;
  return { ...record, policy: { ...policy, ...earlierChecks(checks) } };
}

export function withEarlierSettings(entry: InventoryEntry): InventoryEntry {
  if (entry.kind !== "address-settings") return entry;
  const { onFailover: _onFailover, checks, ...settings } = entry.settings;
  return { ...entry, settings: { ...settings, ...earlierChecks(checks) } };
}
