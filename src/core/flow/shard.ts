/**
 * Maps public addresses to shards. The mapping must not change during a cluster's lifetime, because the trackers' data
 * is stored by shard.
 */
import type { IpAddress } from "./address.ts";

const offsetBasis = 0x811c9dc5;
const prime = 0x01000193;

/** Returns the 32-bit FNV-1a hash of the text's bytes. Addresses are ASCII. */
export function fnv1a32(text: string): number {
  let hash = offsetBasis;
  for (let index = 0; index < text.length; index++) hash = Math.imul(hash ^ text.charCodeAt(index), prime);
  return hash >>> 0;
}

export function shardOf(address: IpAddress, shards: number): number {
  return fnv1a32(address) % shards;
}
