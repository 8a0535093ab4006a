/** Reads the fence from the kernel. src/host/dataplane/nft/fence-table.ts describes how it is stored. */

import { type Fence, isSameFence } from "../../../core/node/fence.ts";
import { fenceTableName, originalChain, parseFenceListing } from "../../dataplane/nft/fence-table.ts";
import { tableName } from "../../dataplane/nft/names.ts";
import type { NetlinkSocket } from "../netlink/netlink.ts";
import { nftMessage } from "./nft-message.ts";
import { chainField, dumpTable, findChain } from "./nft-objects.ts";
import type { Nftables } from "./nftables.ts";

/** Undefined if the kernel has no fence, or one in a format that this version can't read. */
export function readFence(nftables: Nftables): Fence | undefined {
  if (!nftables.hasTable(fenceTableName)) return undefined;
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
  return nftables.hasTable(tableName) && isSameFence(readFence(nftables), fence);
}

/** Whether a saved firewall has replaced baton's tables, or was added to them. Their content may be of any age then. */
export function isSavedCopy(netlink: NetlinkSocket): boolean {
  const chain = findChain(netlink, fenceTableName, originalChain);
  if (chain === undefined) return false;
  return (
    chain.bytes(chainField.handle)?.at(-1) === 1 || dumpTable(netlink, nftMessage.getRule, fenceTableName).length > 1
  );
}
