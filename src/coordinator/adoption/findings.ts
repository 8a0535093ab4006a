/** Finds the records in an address's receipts that the store lacks, and decides in which order to store them. */
import type { IpAddress } from "../../core/flow/address.ts";
import type { Inventory, NodeRecord } from "../../core/inventory/inventory.ts";
import { hasEnded, isFlipped } from "../../core/remap/phase.ts";
import type { RemapStore } from "../dependencies.ts";
import { isBefore, newestPositions } from "../election/write-position.ts";
import { type AddressRecords, changesOrders, newerRecords } from "./merge.ts";
import type { OpenedReceipt, Watermark } from "./receipt.ts";

export interface Finding {
  readonly address: IpAddress;
  readonly newer: AddressRecords;
  readonly changesOrders: boolean;
}

export type NamedNode = Pick<NodeRecord, "name" | "kind">;

/** Addresses whose records are being written at a time. */
const writtenAtOnce = 16;
/** Addresses that a summary names. */
const namedMax = 10;

export function findingOf(
  address: IpAddress,
  stored: AddressRecords,
  receipts: readonly OpenedReceipt[],
  nowMs: number,
): Finding {
  const newer = newerRecords(stored, receipts, nowMs);
  return { address, newer, changesOrders: changesOrders(stored, newer) };
}

/** The instances that have a part in the new records. If these change orders, also the gateways in the newest watermarks. */
export function nodesOf(findings: readonly Finding[], watermarks: readonly Watermark[]): readonly NamedNode[] {
  const newest = newestPositions(watermarks.map(({ position }) => position)).at(-1);
  const isNeeded = newest !== undefined && findings.some(({ changesOrders }) => changesOrders);
  const gateways = isNeeded
    ? watermarks.flatMap(({ position, gateways }) => (isBefore(position, newest) ? [] : gateways))
    : [];
  return [
    ...Array.from(new Set(findings.flatMap(instancesOf)), (name) => ({ name, kind: "agent" as const })),
    ...Array.from(new Set(gateways), (name) => ({ name, kind: "gateway" as const })),
  ];
}

function instancesOf({ newer: { entry, remaps } }: Finding): readonly string[] {
  const places = entry?.kind === "address-set" ? [entry.record, ...(entry.record.ports ?? [])] : [];
  const open = remaps.filter((record) => !hasEnded(record));
  return [...places.map(({ instance }) => instance), ...open.flatMap(({ source, target }) => [source, target])];
}

/** Rejects with StoreFault. */
export async function storeFindings(
  findings: readonly Finding[],
  nodes: readonly NamedNode[],
  inventory: Inventory,
  store: RemapStore,
  nowMs: number,
): Promise<void> {
  // If the inventory lacks a node, a remap assumes that an operator has removed it, and does not wait for it.
  for (const node of nodes.filter(({ name }) => !inventory.nodes.has(name)))
    await store.putInventory({
      kind: "node-set",
      record: { ...node, privateAddresses: [], version: "unknown", firstSeenMs: nowMs },
    });
  for (let first = 0; first < findings.length; first += writtenAtOnce)
    await Promise.all(findings.slice(first, first + writtenAtOnce).map(({ newer }) => storeRecords(newer, store)));
}

/**
 * The leader may crash between two writes. A later generation without an earlier remap would say that this remap has
 * ended, and a remap can't begin before its address is mapped.
 */
async function storeRecords({ entry, settings, remaps }: AddressRecords, store: RemapStore): Promise<void> {
  const first = remaps.filter((record) => isFlipped(record) || hasEnded(record));
  for (const record of first) await store.putRemap(record);
  if (entry !== undefined) await store.putInventory(entry);
  if (settings !== undefined) await store.putInventory(settings);
  for (const record of remaps) if (!first.includes(record)) await store.putRemap(record);
}

/** For the log and the audit. */
export function summaryOf(findings: readonly Finding[]): string {
  const named = findings.slice(0, namedMax).map(({ address, newer: { entry, settings, remaps } }) => {
    const remap = remaps.at(-1);
    if (entry?.kind === "address-removed") return `${address} was removed`;
    if (entry !== undefined && (remap === undefined || hasEnded(remap)))
      return `${address} is at ${entry.record.instance}`;
    if (remap === undefined || (settings !== undefined && hasEnded(remap))) return `${address} has newer settings`;
    return `the remap of ${address} to ${remap.target} is ${remap.phase.kind}`;
  });
  return [...named, ...(findings.length > namedMax ? [`and ${findings.length - namedMax} more`] : [])].join("; ");
}
