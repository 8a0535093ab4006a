/** What all netlink messages of nftables share (linux/netfilter/nf_tables.h). */
import { concatBytes, textAttribute } from "../netlink/attributes.ts";

export const nftablesSubsystem = 10;

export const nftMessage = {
  newTable: (nftablesSubsystem << 8) | 0,
  getTable: (nftablesSubsystem << 8) | 1,
  deleteTable: (nftablesSubsystem << 8) | 2,
  newChain: (nftablesSubsystem << 8) | 3,
  getChain: (nftablesSubsystem << 8) | 4,
  newRule: (nftablesSubsystem << 8) | 6,
  getRule: (nftablesSubsystem << 8) | 7,
  newSet: (nftablesSubsystem << 8) | 9,
  getSet: (nftablesSubsystem << 8) | 10,
  newElements: (nftablesSubsystem << 8) | 12,
  getElements: (nftablesSubsystem << 8) | 13,
  deleteElements: (nftablesSubsystem << 8) | 14,
  getGeneration: (nftablesSubsystem << 8) | 16,
  newObject: (nftablesSubsystem << 8) | 18,
  getObject: (nftablesSubsystem << 8) | 19,
} as const;

/** struct nfgenmsg: family, version and resource id. */
export const nftHeaderBytes = 4;
/** In all messages about the content of a table, the first attribute is its name. */
export const tableField = 1;

const familyNumbers: Readonly<Record<string, number>> = { inet: 1, ip: 2, arp: 3, netdev: 5, ip6: 10 };

/**
 * The start of a message about the content of a table.
 * @param table family and name: "inet baton"
 */
export function aboutTable(table: string): Uint8Array {
  const [family = ""] = table.split(" ");
  const number = familyNumbers[family];
  if (number === undefined) throw new RangeError(`the table "${table}" is of an unknown family`);
  return concatBytes([Uint8Array.of(number, 0, 0, 0), textAttribute(tableField, nameOfTable(table))]);
}

/** Without the family. The name may end with a space. */
export function nameOfTable(table: string): string {
  return table.slice(table.indexOf(" ") + 1);
}
