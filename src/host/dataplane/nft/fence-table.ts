/**
 * Stores the fence of the rules in the kernel, next to the rules. The fence is the comment of a separate table. The
 * comment has no room for the id of the lease, which is stored as the name of a chain that no rule refers to.
 *
 * Fence and rules are written in the same transaction, so they always match, even if the process dies. A table's
 * comment can't be changed, so each write replaces the table. No packet passes through it.
 */

import type { Fence } from "../../../core/node/fence.ts";
import { removeTable } from "./table-update.ts";

export const fenceTableName = "inet baton_fence";

/**
 * Tells the tables from a copy that was loaded from a saved firewall. The kernel numbers the objects of a table, and a listing
 * lacks the numbers. This chain follows a deleted one, so it has the number 1 only in a copy. If the copy was added to the
 * original, the chain has a second rule.
 */
export const originalChain = "written";
const addOriginal = [
  `add chain ${fenceTableName} first`,
  `add chain ${fenceTableName} ${originalChain}`,
  `add rule ${fenceTableName} ${originalChain} return`,
  `delete chain ${fenceTableName} first`,
  "",
].join("\n");

/** Longest comment that nft accepts, bytes. */
const commentMax = 128;
const leaderName = /^[A-Za-z0-9._-]{1,63}$/;
const leaseId = /^[0-9a-f]{24}$/;
const listedLease = /\bchain lease_([0-9a-f]{24}) /;
const listedComment = /\bcomment "(\d+) ([A-Za-z0-9._-]+) (\d+) ([A-Za-z0-9_-]{43})"/;

/** Returns why a fence can't be written, or undefined if it can. */
export function checkFence(fence: Fence): string | undefined {
  if (!leaderName.test(fence.leader)) return `leader ${JSON.stringify(fence.leader)} is not a name`;
  if (!/^[0-9a-f]{64}$/.test(fence.digest)) return "the digest is not 64 hexadecimal digits";
  if (fence.lease !== undefined && !leaseId.test(fence.lease)) return "the lease is not 24 hexadecimal digits";
  const { length } = commentOf(fence);
  return length <= commentMax
    ? undefined
    : `the fence needs ${length} characters, but the comment of a table has only ${commentMax}`;
}

/**
 * Commands that write the fence at the end of a transaction.
 * @throws RangeError if {@link checkFence} returns an error
 */
export function renderFence(fence: Fence): string {
  const fault = checkFence(fence);
  if (fault !== undefined) throw new RangeError(fault);
  const chain = fence.lease === undefined ? "" : `add chain ${fenceTableName} lease_${fence.lease}\n`;
  return `${removeFence}add table ${fenceTableName} { comment "${commentOf(fence)}"; }\n${addOriginal}${chain}`;
}

/** Commands that remove the fence. They also succeed if there is none. */
export const removeFence: string = removeTable(fenceTableName);

/** Parses the output of `list table inet baton_fence`. Undefined if it has no fence, or one in another format. */
export function parseFenceListing(listing: string): Fence | undefined {
  const match = listedComment.exec(listing);
  if (match === null) return undefined;
  const [, term = "", leader = "", generation = "", digest = ""] = match;
  const hex = Array.from(atob(digest.replaceAll("-", "+").replaceAll("_", "/")), hexOf).join("");
  const lease = listedLease.exec(listing)?.[1];
  return { term: BigInt(term), leader, ...(lease && { lease }), generation: BigInt(generation), digest: hex };
}

/** The digest is in base64url, because hexadecimal digits would not fit. */
function commentOf(fence: Fence): string {
  const bytes = fence.digest.match(/../g) ?? [];
  const base64 = btoa(String.fromCharCode(...bytes.map((pair) => Number.parseInt(pair, 16))));
  const digest = base64.replaceAll("+", "-").replaceAll("/", "_").replace("=", "");
  return `${fence.term} ${fence.leader} ${fence.generation} ${digest}`;
}

function hexOf(character: string): string {
  return character.charCodeAt(0).toString(16).padStart(2, "0");
}
