/** Reads the fence from the kernel. src/host/dataplane/nft/fence-table.ts describes how it is stored. */

import { type Fence, isSameFence } from "../../../core/node/fence.ts";
import { fenceTableName, originalChain, parseFenceListing } from "../../dataplane/nft/fence-table.ts";
import { tableName } from "../../dataplane/nft/names.ts";
import type { NetlinkSocket } from "../netlink/netlink.ts";
import { nftMessage } from "./nft-message.ts";
import { chainField, dumpTable } from "./nft-objects.ts";
import type { Nftables } from "./nftables.ts";

/** Undefined if the kernel has no fence, or one in a format that this version can't read. */
export function readFence(nftables: Nftables): Fence | undefined {
  if (!hasTable(nftables, fenceTableName)) return undefined;
  const listing = nftables.run(`list table ${fenceTableName}`);
  if (listing.ok) return parseFenceListing(listing.output);
  // Another program may flush the ruleset between the two commands.
  if (listing.message.includes("No such file or directory")) return undefined;
  throw new Error(`can't read the fence from the kernel: ${listing.message}`);
}

/**
 * Returns whether the kernel has baton's rules together with this fence. It does not if another program has flushed the
 * ruleset, for example by reloading the host's own rules (invariant D15). Takes a fraction of a millisecond.
 */
export function standsUnder(nftables: Nftables, fence: Fence | undefined): boolean {
  return hasTable(nftables, tableName) && isSameFence(readFence(nftables), fence);
}

/** @param table family and name: "inet baton" */
export function hasTable(nftables: Nftables, table: string): boolean {
  // "list tables" reads all elements of all sets in libnftables 1.0.6; "list chains" does not, and names every table too.
  const tables = nftables.run("list chains");
  if (!tables.ok) throw new Error(`can't list the kernel's tables: ${tables.message}`);
  return tables.output.split("\n").includes(`table ${table} {`);
}

/** Whether a saved firewall has replaced baton's tables, or was added to them. Their content may be of any age then. */
export function isSavedCopy(netlink: NetlinkSocket): boolean {
  const [first] = dumpTable(netlink, nftMessage.getChain, fenceTableName);
  if (first?.text(chainField.name) !== originalChain) return false;
  return (
    first.bytes(chainField.handle)?.at(-1) === 1 || dumpTable(netlink, nftMessage.getRule, fenceTableName).length > 1
  );
}
