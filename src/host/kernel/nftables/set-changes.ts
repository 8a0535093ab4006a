/** Changes sets of flows over netlink. libnftables needs about ten times as long to parse and send an element. */
import type { IpAddress } from "../../../core/flow/address.ts";
import { elementKeyBytes, type FlowTuple, type SetChange, writeElementKey } from "../../dataplane/agent/flow-sets.ts";
import { KernelError } from "../kernel-error.ts";
import { attribute, concatBytes, nestedAttribute, textAttribute, viewOf } from "../netlink/attributes.ts";
import { messageFlags, type NetlinkRequest, type NetlinkSocket } from "../netlink/netlink.ts";
import { rawAddress } from "../routing/rtnetlink.ts";
import { aboutTable, nftablesSubsystem, nftMessage } from "./nft-message.ts";
import { elementField, listField } from "./set-elements.ts";

/** The list of elements is one attribute, which has less than 64 KiB. */
const elementsPerMessageMax = 1_000;
/** Below the default size of a socket's send buffer, 208 KiB. */
const transactionBytesMax = 200_000;
/** The headers of the attributes element, key and value. */
const keyOffset = 12;
const messageHeaderBytes = 16;

const batchHeader = Uint8Array.of(0, 0, 0, nftablesSubsystem);
const beginBatch: NetlinkRequest = { type: 16, flags: 0, payload: batchHeader };
const endBatch: NetlinkRequest = { type: 17, flags: 0, payload: batchHeader };

/** Messages that the kernel applies all or not at all. */
export type Transaction = readonly NetlinkRequest[];

/** How flows become the keys of a set's elements. */
export interface ElementKeys<T> {
  bytes(flow: T): number;
  /** Writes the key into `length` bytes that are zero. */
  write(flow: T, view: DataView, at: number, length: number): void;
}

/** The keys of a set that several addresses share. They begin with the address. */
export function keysAt(own: IpAddress): ElementKeys<FlowTuple> {
  const prefix = rawAddress(own);
  return {
    bytes: (flow) => prefix.length + elementKeyBytes(flow),
    write(flow, view, at, length) {
      for (let index = 0; index < prefix.length; index++) view.setUint8(at + index, prefix[index] ?? 0);
      writeElementKey(flow, view, at + prefix.length, length - prefix.length);
    },
  };
}

export class SetFull extends Error {
  override readonly name = "SetFull";
}

/**
 * Encodes the changes in their order, in as few transactions as the kernel accepts. One has room for 4,000 elements.
 * @param tablesOf the tables that have a set of this name, each with its family: "inet baton"
 */
export function transactionsOf<T extends FlowTuple>(
  changes: readonly SetChange<T>[],
  tablesOf: (set: string) => readonly string[],
  keys: ElementKeys<T>,
): Generator<Transaction> {
  function* steps(): Generator<Transaction> {
    for (const change of changes) yield* stepsOf(change, tablesOf(change.set), keys);
  }
  return packed(steps());
}

/** The messages for a change, in steps that each belong into one transaction. */
export function* stepsOf<T extends FlowTuple>(
  change: SetChange<T>,
  tables: readonly string[],
  keys: ElementKeys<T>,
): Generator<Transaction> {
  for (let start = 0; start < change.flows.length; start += elementsPerMessageMax) {
    const flows = change.flows.slice(start, start + elementsPerMessageMax);
    const elements = nestedAttribute(listField.elements, encodeElements(flows, keys, change));
    yield tables.flatMap((table) => messagesOf(change, table, elements));
  }
}

/** Joins the steps into as few transactions as the kernel accepts. */
export function* packed(steps: Iterable<Transaction>): Generator<Transaction> {
  let transaction: NetlinkRequest[] = [];
  let bytes = 0;
  for (const messages of steps) {
    const needed = messages.reduce((sum, { payload }) => sum + messageHeaderBytes + payload.length, 0);
    if (bytes + needed > transactionBytesMax && transaction.length > 0) {
      yield transaction;
      transaction = [];
      bytes = 0;
    }
    transaction.push(...messages);
    bytes += needed;
  }
  if (transaction.length > 0) yield transaction;
}

/** @throws SetFull, or KernelError ENOENT if a set is missing */
export function commit(netlink: NetlinkSocket, transaction: Transaction, operation = "change the sets of flows"): void {
  try {
    netlink.batch([beginBatch, ...transaction, endBatch], operation);
  } catch (error) {
    if (error instanceof KernelError && error.errno === "ENFILE") throw new SetFull("a set of flows is full");
    throw error;
  }
}

/** Those of the flows that the set does not have. A missing set has none. */
export function absentFrom<T>(
  netlink: NetlinkSocket,
  table: string,
  set: string,
  flows: readonly T[],
  keys: ElementKeys<T>,
): T[] {
  const about = concatBytes([aboutTable(table), textAttribute(listField.set, set)]);
  const elements = encodeElements(flows, keys, {});
  const bytes = elements.length / flows.length;
  // One request for each, because the kernel ends a request at the first missing element.
  const requests = flows.map((_, index) =>
    concatBytes([about, nestedAttribute(listField.elements, elements.subarray(index * bytes, (index + 1) * bytes))]),
  );
  const refusals = netlink.requestEach(nftMessage.getElements, requests, `look up flows in set ${set}`, () => {});
  return flows.filter((_, index) => refusals[index] !== undefined);
}

/** A removal adds the elements first, because the kernel refuses to delete a missing one. */
function messagesOf({ action, set }: SetChange, table: string, elements: Uint8Array): NetlinkRequest[] {
  const payload = concatBytes([aboutTable(table), textAttribute(listField.set, set), elements]);
  const add = { type: nftMessage.newElements, flags: messageFlags.create, payload };
  return action === "add" ? [add] : [add, { type: nftMessage.deleteElements, flags: 0, payload }];
}

/** Copies one encoded element for each flow and fills in its key, so that a flow costs no allocation. */
function encodeElements<T>(
  flows: readonly T[],
  keys: ElementKeys<T>,
  times: Pick<SetChange, "timeoutSeconds" | "expiresSeconds">,
): Uint8Array {
  const keyBytes = flows[0] === undefined ? 0 : keys.bytes(flows[0]);
  const template = nestedAttribute(
    elementField.element,
    nestedAttribute(elementField.key, attribute(elementField.value, new Uint8Array(keyBytes))),
    ...timeAttribute(elementField.timeout, times.timeoutSeconds),
    ...timeAttribute(elementField.expiration, times.expiresSeconds),
  );
  const bytes = new Uint8Array(template.length * flows.length);
  const view = viewOf(bytes);
  flows.forEach((flow, index) => {
    bytes.set(template, index * template.length);
    keys.write(flow, view, index * template.length + keyOffset, keyBytes);
  });
  return bytes;
}

export function timeAttribute(field: number, seconds: number | undefined): Uint8Array[] {
  if (seconds === undefined) return [];
  const milliseconds = new Uint8Array(8);
  viewOf(milliseconds).setBigUint64(0, BigInt(Math.round(seconds * 1_000)));
  return [attribute(field, milliseconds)];
}
