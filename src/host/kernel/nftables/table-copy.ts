/** Netlink messages that give tables and chains the names of src/host/dataplane/nft/saved-copies.ts. */
import { finalChainName } from "../../dataplane/nft/saved-copies.ts";
import {
  type Attributes,
  attribute,
  be32Attribute,
  concatBytes,
  decodeAttributes,
  nestedAttribute,
  textAttribute,
  walkAttributes,
} from "../netlink/attributes.ts";
import { messageFlags, type NetlinkRequest, type NetlinkSocket } from "../netlink/netlink.ts";
import { aboutTable, nftHeaderBytes, nftMessage } from "./nft-message.ts";
import { chainField, dumpTable } from "./nft-objects.ts";
import type { Transaction } from "./set-changes.ts";
import { listField } from "./set-elements.ts";

/** NLM_F_APPEND */
const append = 0x800;
/** A list of elements has less than 64 KiB. */
const elementsPerMessageMax = 1_000;
const tableFlagsField = 2;
const ownerFlag = 2;
const ruleChainField = 2;
const setField = { name: 2, id: 10 } as const;
/** The attributes that define an object, without those that the kernel assigns (linux/netfilter/nf_tables.h). */
const definitions = {
  chain: [4, 5, 7, 12],
  object: [2, 3, 4],
  set: [2, 3, 4, 5, 6, 7, 8, 9, 11, 12, 13, 17, 18],
  rule: [4, 7],
} as const;

/** A message about a table or its content. */
export function requestAbout(table: string, type: number, ...attributes: readonly Uint8Array[]): NetlinkRequest {
  const isRemoval = type === nftMessage.deleteTable || type === nftMessage.deleteElements;
  const flags = isRemoval ? 0 : messageFlags.create | append;
  return { type, flags, payload: concatBytes([aboutTable(table), ...attributes]) };
}

/** Creates a table with the content of another one, for the socket that sends the messages. Empty if there is no chain. */
export function ownedCopy(netlink: NetlinkSocket, from: string, to: string): Transaction {
  const dump = (type: number): Attributes[] => dumpTable(netlink, type, from);
  const chains = dump(nftMessage.getChain);
  if (chains.length === 0) return [];
  const copy = (type: number, object: Attributes, fields: readonly number[], ...more: Uint8Array[]): NetlinkRequest =>
    requestAbout(to, type, ...more, ...picked(object, fields));
  return [
    requestAbout(to, nftMessage.newTable, be32Attribute(tableFlagsField, ownerFlag)),
    ...chains.map((chain) => copy(nftMessage.newChain, chain, definitions.chain, finalName(chain, chainField.name))),
    ...dump(nftMessage.getObject).map((object) => copy(nftMessage.newObject, object, definitions.object)),
    ...dump(nftMessage.getSet).flatMap((set, index) => [
      copy(nftMessage.newSet, set, definitions.set, be32Attribute(setField.id, index + 1)),
      ...elementRequests(to, nftMessage.newElements, set.text(setField.name) ?? "", elementsOf(netlink, from, set)),
    ]),
    ...dump(nftMessage.getRule).map((rule) =>
      copy(nftMessage.newRule, rule, definitions.rule, finalName(rule, ruleChainField)),
    ),
  ];
}

/** Gives the bypasses of a table their final names. */
export function bypassRenames(netlink: NetlinkSocket, table: string): Transaction {
  return dumpTable(netlink, nftMessage.getChain, table).flatMap((chain) => {
    const name = chain.text(chainField.name) ?? "";
    if (finalChainName(name) === name) return [];
    return requestAbout(
      table,
      nftMessage.newChain,
      ...picked(chain, [chainField.handle]),
      finalName(chain, chainField.name),
    );
  });
}

/** @param elements encoded attributes */
export function elementRequests(
  table: string,
  type: number,
  set: string,
  elements: readonly Uint8Array[],
): Transaction {
  return Array.from({ length: Math.ceil(elements.length / elementsPerMessageMax) }, (_, index) => {
    const part = elements.slice(index * elementsPerMessageMax, (index + 1) * elementsPerMessageMax);
    return requestAbout(table, type, textAttribute(listField.set, set), nestedAttribute(listField.elements, ...part));
  });
}

/** The kernel lists intervals in descending order, and expects each start before its end. */
function elementsOf(netlink: NetlinkSocket, table: string, set: Attributes): Uint8Array[] {
  const request = concatBytes([aboutTable(table), ...picked(set, [setField.name])]);
  const elements: Uint8Array[] = [];
  for (const { payload } of netlink.dump(nftMessage.getElements, request, `list a set of ${table}`)) {
    const list = decodeAttributes(payload.subarray(nftHeaderBytes))?.bytes(listField.elements) ?? new Uint8Array();
    walkAttributes(list, 0, list.length, (type, start, end) => {
      elements.push(nestedAttribute(type, list.subarray(start, end)));
    });
  }
  return elements.reverse();
}

function finalName(object: Attributes, field: number): Uint8Array {
  return textAttribute(field, finalChainName(object.text(field) ?? ""));
}

function picked(object: Attributes, fields: readonly number[]): Uint8Array[] {
  return fields.flatMap((field) => {
    const bytes = object.bytes(field);
    return bytes === undefined ? [] : [attribute(field, bytes)];
  });
}
