/**
 * A write position says how far a leader had written: its term, its lease, and the number of its newest write about an address or a
 * remap. If a node reports a later position than the store has, the store has lost writes. Pure.
 *
 * The position of a state is at the end of its digest, because nodes of all versions keep and report the digest.
 */
import type { Fence } from "../../core/node/fence.ts";

export interface WritePosition {
  readonly term: bigint;
  readonly lease: string;
  readonly writes: number;
}

/** The hexadecimal digits of a digest: those of the content, the first of the lease, and the number of writes. */
const [contentDigits, leaseDigits, writesDigits] = [40, 12, 12];

export function digestWithPosition(digest: string, { lease, writes }: WritePosition): string {
  return digest.slice(0, contentDigits) + leasePart(lease) + writes.toString(16).padStart(writesDigits, "0");
}

export function isSameContent(one: string, other: string): boolean {
  return one.slice(0, contentDigits) === other.slice(0, contentDigits);
}

/** The beginning of the lease, if the digest has a position. For fences without a lease. */
export function leaseInDigest(digest: string): string {
  return digest.slice(contentDigits, contentDigits + leaseDigits);
}

/** 0 if the digest has no position of this lease: its leader found the state in place, or was of an earlier version. */
export function writesInDigest(digest: string, lease: string): number {
  return leaseInDigest(digest) === leasePart(lease) ? Number.parseInt(digest.slice(-writesDigits), 16) : 0;
}

/** The same for all positions of one lease. */
export function leaseKeyOf({ term, lease }: WritePosition): string {
  return `${term} ${leasePart(lease)}`;
}

/** Whether receipts that are complete up to `watermark` include all writes from which the state was computed. */
export function includesState(watermark: WritePosition, held: Fence): boolean {
  if (watermark.term !== held.term) return watermark.term > held.term;
  return watermark.lease === held.lease && watermark.writes >= writesInDigest(held.digest, watermark.lease);
}

/** For two positions of the same store. */
export function isBefore(one: Omit<WritePosition, "lease">, other: Omit<WritePosition, "lease">): boolean {
  return one.term === other.term ? one.writes < other.writes : one.term < other.term;
}

/** Number of leases whose positions are stored. A node that has missed more elections is held back. */
const positionsKept = 1_000;

/** The highest position of each of the newest leases. */
export function newestPositions(positions: readonly WritePosition[]): readonly WritePosition[] {
  const ordered = positions.toSorted((a, b) => (isBefore(a, b) ? -1 : isBefore(b, a) ? 1 : 0));
  return [...new Map(ordered.map((position) => [leaseKeyOf(position), position])).values()].slice(-positionsKept);
}

function leasePart(lease: string): string {
  return lease.slice(0, leaseDigits).padEnd(leaseDigits, "0");
}
