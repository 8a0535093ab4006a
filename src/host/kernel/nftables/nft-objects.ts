/**
 * Reads the chains, sets and counters of an nftables table over netlink. libnftables 1.0.6 would read all elements of all
 * sets for it, which takes seconds with a million of them.
 *
 * A table is given by family and name: "inet baton". A missing table has no objects. All functions throw a KernelError
 * if the kernel refuses the request.
 */
import type { TableObjects } from "../../dataplane/nft/table-update.ts";
import { type Attributes, concatBytes, decodeAttributes, textAttribute, viewOf } from "../netlink/attributes.ts";
import type { NetlinkSocket } from "../netlink/netlink.ts";
import { aboutTable, nameOfTable, nftHeaderBytes, nftMessage, tableField } from "./nft-message.ts";

export const chainField = { handle: 2, name: 3 } as const;
const setField = { name: 2, flags: 3 } as const;
const objectField = { name: 2, type: 3, data: 4 } as const;
const counterField = { bytes: 1, packets: 2 } as const;
const counterType = 1;
/** A set in braces within a rule. */
const anonymousSet = 1;

export interface Counter {
  readonly packets: bigint;
  readonly bytes: bigint;
}

export function hasTable(netlink: NetlinkSocket, table: string): boolean {
  return findObject(netlink, nftMessage.getTable, aboutTable(table), "list the kernel's tables") !== undefined;
}

/** A listing would read the chains of all tables, because the kernel can't filter them. */
export function findChain(netlink: NetlinkSocket, table: string, name: string): Attributes | undefined {
  const request = concatBytes([aboutTable(table), textAttribute(chainField.name, name)]);
  return findObject(netlink, nftMessage.getChain, request, `find the chain ${name}`);
}

function findObject(
  netlink: NetlinkSocket,
  type: number,
  request: Uint8Array,
  operation: string,
): Attributes | undefined {
  const outcome = netlink.tryRequest(type, 0, request, operation);
  if (!outcome.ok && outcome.error.errno !== "ENOENT") throw outcome.error;
  const [answer] = outcome.ok ? outcome.messages : [];
  return answer && decodeAttributes(answer.payload.subarray(nftHeaderBytes));
}

/** The attributes of each object that a message of this type lists. */
export function dumpTable(netlink: NetlinkSocket, type: number, table: string): Attributes[] {
  const name = nameOfTable(table);
  const outcome = netlink.tryDump(type, aboutTable(table), `list the table ${table}`);
  if (!outcome.ok && outcome.error.errno !== "ENOENT") throw outcome.error;
  return (outcome.ok ? outcome.messages : [])
    .flatMap(({ payload }) => decodeAttributes(payload.subarray(nftHeaderBytes)) ?? [])
    .filter((object) => object.text(tableField) === name);
}

export function listObjects(netlink: NetlinkSocket, table: string): TableObjects {
  return {
    chains: dumpTable(netlink, nftMessage.getChain, table).flatMap((chain) => chain.text(chainField.name) ?? []),
    sets: dumpTable(netlink, nftMessage.getSet, table)
      .filter((set) => ((set.be32(setField.flags) ?? 0) & anonymousSet) === 0)
      .flatMap((set) => set.text(setField.name) ?? []),
    counters: [...readCounters(netlink, table).keys()],
  };
}

/** The named counters. */
export function readCounters(netlink: NetlinkSocket, table: string): ReadonlyMap<string, Counter> {
  const counters = new Map<string, Counter>();
  for (const object of dumpTable(netlink, nftMessage.getObject, table)) {
    const name = object.text(objectField.name);
    const data = object.nested(objectField.data);
    if (name === undefined || data === undefined || object.be32(objectField.type) !== counterType) continue;
    counters.set(name, { packets: be64(data, counterField.packets), bytes: be64(data, counterField.bytes) });
  }
  return counters;
}

function be64(attributes: Attributes, field: number): bigint {
  const bytes = attributes.bytes(field);
  return bytes === undefined || bytes.length < 8 ? 0n : viewOf(bytes).getBigUint64(0);
}
