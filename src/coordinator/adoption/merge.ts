/**
 * Decides what the store must take from the receipts of an address. Only the content decides, so the order in which nodes
 * connect does not matter, and an old receipt changes nothing. Pure.
 */
import type { InventoryEntry, SettingsEntry } from "../../core/inventory/inventory.ts";
import { lostEndRemark } from "../../core/remap/figures.ts";
import { hasEnded, isFlipped } from "../../core/remap/phase.ts";
import type { RemapRecord } from "../../core/remap/record.ts";

export type AddressEntry = Extract<InventoryEntry, { readonly kind: "address-set" | "address-removed" }>;

/** The records about an address at one moment. `remaps` has all that were open then. */
export interface AddressRecords {
  readonly entry?: AddressEntry;
  readonly settings?: SettingsEntry;
  readonly remaps: readonly RemapRecord[];
}

const adoptedRemark = "the store had lost records of this remap, and the nodes handed them back";

export function generationOf(entry: AddressEntry | undefined): bigint {
  return entry?.kind === "address-set" ? entry.record.generation : (entry?.generation ?? 0n);
}

export function byGeneration(one: RemapRecord, other: RemapRecord): number {
  return Number(one.generation - other.generation);
}

/** The records to write. Each remap has a step that the store has not used. */
export function newerRecords(
  stored: AddressRecords,
  receipts: readonly AddressRecords[],
  nowMs: number,
): AddressRecords {
  const all = [stored, ...receipts];
  const newest = new Map<string, RemapRecord>();
  for (const record of all.flatMap(({ remaps }) => remaps)) {
    const known = newest.get(record.id);
    if (known === undefined || isLater(record, known)) newest.set(record.id, record);
  }
  const entry = newestEntry(all, [...newest.values()]);
  const remaps = [...newest.values()].sort(byGeneration).flatMap((record) => {
    const known = stored.remaps.find(({ id }) => id === record.id);
    const isOver = !hasEnded(record) && (entry?.kind !== "address-set" || all.some((each) => outlived(each, record)));
    if (record === known && !isOver) return [];
    const step = Math.max(record.step + (isOver ? 1 : 0), (known?.step ?? 0) + 1);
    return [{ ...(isOver ? ended(record, entry, nowMs) : withRemark(record, adoptedRemark)), step }];
  });
  const settings = newestSettings(all, entry);
  return {
    remaps,
    ...(entry !== stored.entry && entry !== undefined && { entry }),
    ...(settings !== stored.settings && settings !== undefined && { settings }),
  };
}

/** Whether the records change any node's orders. If not, they only complete the list of ended remaps. */
export function changesOrders(stored: AddressRecords, { entry, settings, remaps }: AddressRecords): boolean {
  const isOpen = (id: string): boolean => stored.remaps.some((record) => record.id === id && !hasEnded(record));
  return (entry ?? settings) !== undefined || remaps.some((record) => !hasEnded(record) || isOpen(record.id));
}

/** A flip outweighs an abort by a leader that did not know of it. A remap that has ended stays as it is otherwise. */
function isLater(record: RemapRecord, known: RemapRecord): boolean {
  const [hasSwitched, hadSwitched] = [record, known].map(({ phaseAtMs }) => phaseAtMs.switching !== undefined);
  if (hasSwitched !== hadSwitched) return hasSwitched === true;
  if (hasEnded(record) || hasEnded(known)) return !hasEnded(known);
  return record.step > known.step;
}

/** A removal has the generation of the mapping that it removes. Of equal entries the first counts, which is the store's. */
function newestEntry(all: readonly AddressRecords[], remaps: readonly RemapRecord[]): AddressEntry | undefined {
  const rank = (entry: AddressEntry): bigint => 2n * generationOf(entry) + (entry.kind === "address-removed" ? 1n : 0n);
  const isUndone = (entry: AddressEntry): boolean =>
    entry.kind === "address-removed" &&
    remaps.some((record) => isFlipped(record) && !hasEnded(record) && record.generation > entry.generation);
  let newest: AddressEntry | undefined;
  for (const { entry } of all)
    if (entry !== undefined && !isUndone(entry) && (newest === undefined || rank(entry) > rank(newest))) newest = entry;
  return newest;
}

/** An address that is not mapped can only lose its settings. Of equal revisions the first counts, which is the store's. */
function newestSettings(all: readonly AddressRecords[], entry: AddressEntry | undefined): SettingsEntry | undefined {
  let newest: SettingsEntry | undefined;
  for (const { settings } of all) {
    if (settings === undefined || (entry?.kind !== "address-set" && Object.keys(settings.settings).length > 0))
      continue;
    if (newest === undefined || (settings.revision ?? 0) > (newest.revision ?? 0)) newest = settings;
  }
  return newest;
}

/** The remap has ended if records that are newer than its start don't list it. */
function outlived({ entry, remaps }: AddressRecords, record: RemapRecord): boolean {
  if (remaps.some(({ id }) => id === record.id)) return false;
  if (generationOf(entry) >= record.generation) return true;
  return remaps.some((other) =>
    isFlipped(record)
      ? isFlipped(other) && other.generation > record.generation
      : other.generation >= record.generation,
  );
}

function ended(record: RemapRecord, entry: AddressEntry | undefined, nowMs: number): RemapRecord {
  const { phase, phaseAtMs, generation, target } = record;
  const placed = entry?.kind === "address-set" ? entry.record : undefined;
  const places = placed?.generation === generation ? [placed, ...(placed.ports ?? [])] : [];
  if (isFlipped(record) || places.some(({ instance }) => instance === target)) {
    const outcome = phase.kind === "finalizing" ? phase.outcome : "completed";
    const times = { switching: nowMs, ...phaseAtMs, completed: nowMs };
    return withRemark({ ...record, phase: { kind: "completed", outcome }, phaseAtMs: times }, lostEndRemark);
  }
  const message = `the store lost the end of this remap, and ${record.address} has changed since`;
  const why = phase.kind === "aborting" ? phase.why : ({ code: "STORE_UNAVAILABLE", message } as const);
  return { ...record, phase: { kind: "aborted", why }, phaseAtMs: { ...phaseAtMs, aborted: nowMs } };
}

function withRemark(record: RemapRecord, remark: string): RemapRecord {
  return { ...record, remarks: [...new Set([...(record.remarks ?? []), remark])] };
}
