/** What receipts and their watermarks contain. A receipt has everything from which the nodes' orders for an address follow. */

import type { IpAddress } from "../../core/flow/address.ts";
import type { InventoryEntry } from "../../core/inventory/inventory.ts";
import type { Receipt } from "../../core/node/receipts.ts";
import type { NodeHello, NodeKind } from "../../core/node/status.ts";
import { hasEnded, isFlipped, isSourceLost } from "../../core/remap/phase.ts";
import type { RemapRecord } from "../../core/remap/record.ts";
import type { WritePosition } from "../election/write-position.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import { decodeAddressRecords, encodeAddressRecords, StoredValueError } from "../store/stored.ts";
import { type AddressEntry, type AddressRecords, byGeneration, generationOf } from "./merge.ts";
import type { Seal } from "./seal.ts";

export interface OpenedReceipt extends AddressRecords {
  readonly entry: AddressEntry;
}

/** The write position up to which a node's receipts are complete. */
export interface Watermark {
  readonly position: WritePosition;
  /** The gateways that the leader knew. Remaps wait for all of them. */
  readonly gateways: readonly string[];
}

/** What the leader knows of an address. */
export function recordsOf(cluster: ClusterState, address: IpAddress): AddressRecords {
  const { addresses, removedGenerations, settings, settingsRevisions } = cluster.inventory;
  const record = addresses.get(address);
  const generation = removedGenerations.get(address);
  const remaps = cluster.rememberedOf(address).map((state) => state.record);
  const revision = settingsRevisions.get(address);
  const rest: AddressRecords =
    revision === undefined
      ? { remaps }
      : { remaps, settings: { kind: "address-settings", address, settings: settings.get(address) ?? {}, revision } };
  if (record !== undefined) return { entry: { kind: "address-set", record }, ...rest };
  return generation === undefined ? rest : { entry: { kind: "address-removed", address, generation }, ...rest };
}

export function sealReceipt(cluster: ClusterState, address: IpAddress, kind: NodeKind, seal: Seal): Uint8Array {
  const records = recordsOf(cluster, address);
  const { entry = { kind: "address-removed", address, generation: 0n } } = records;
  const remaps = remapsToKeep(records.remaps, generationOf(entry), kind);
  return seal.close(`receipt ${address}`, encodeAddressRecords({ ...records, entry, remaps }));
}

/** Undefined if the receipt is not one of this cluster, or is from a later version. */
export function openReceipt({ address, data }: Receipt, seal: Seal): OpenedReceipt | undefined {
  const content = seal.open(`receipt ${address}`, data);
  try {
    const records = content && decodeAddressRecords(address, content);
    return records && isAddressEntry(records.entry) ? { ...records, entry: records.entry } : undefined;
  } catch (error) {
    if (error instanceof StoredValueError) return undefined;
    throw error;
  }
}

/**
 * The seal names the node, so that an agent's watermark can't pass for a gateway's, which applies to all addresses. Nodes have
 * stored watermarks that were sealed with the label "cover", so the label must not change.
 */
export function sealWatermark({ position, gateways }: Watermark, { kind, name }: NodeHello, seal: Seal): Uint8Array {
  return seal.close(
    `cover ${kind} ${name}`,
    Buffer.from([position.term, position.lease, position.writes, ...gateways].join(" ")),
  );
}

export function openWatermark({ kind, name, receiptCover }: NodeHello, seal: Seal): Watermark | undefined {
  const content = receiptCover && seal.open(`cover ${kind} ${name}`, receiptCover);
  const words = /^(\d+) (\w+) (\d+)(.*)/.exec(Buffer.from(content ?? []).toString());
  if (words === null) return undefined;
  const [, term = "", lease = "", writes, rest = ""] = words;
  return { position: { term: BigInt(term), lease, writes: Number(writes) }, gateways: rest.split(" ").slice(1) };
}

/**
 * The open remaps, and the ended ones that still decide something. Instances also keep the last remap for the history.
 * Gateways don't, because they have a receipt of every address.
 */
function remapsToKeep(all: readonly RemapRecord[], generation: bigint, kind: NodeKind): readonly RemapRecord[] {
  const open = all.filter((record) => !hasEnded(record));
  const ended = all.filter(hasEnded).sort(byGeneration);
  const flipped = ended.filter(isFlipped);
  const inForce = flipped.filter(
    (record) => record.generation === generation && (open.length > 0 || record.policy.steer === "source"),
  );
  // An open remap must know whether the address has returned to its source since.
  const later = flipped.filter((record) => open.some((other) => other.generation < record.generation));
  const lastToEach = new Map(later.map((record) => [record.target, record])).values();
  const last = ended.slice(-1).filter((record) => kind === "agent" || !isFlipped(record) || isSourceLost(record));
  return [...new Set([...open, ...inForce, ...lastToEach, ...last])];
}

function isAddressEntry(entry: InventoryEntry): entry is AddressEntry {
  return entry.kind === "address-set" || entry.kind === "address-removed";
}
