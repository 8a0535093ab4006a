/**
 * A flow as it is written to LevelDB and redis for comparison: one packed key and value with everything that a tracker
 * stores of it.
 */
import { mappedBytes, writeIpAddressWords } from "../../../src/core/flow/address.ts";
import type { LiveFlow } from "../../../src/core/flow/flow.ts";
import {
  changedAtAt,
  keyWords,
  kindAt,
  openedAtAt,
  rowWords,
  writeLong,
  writeRowWords,
} from "../../../src/core/flow/flow-words.ts";

const wordBytes = 4;
const kindBytes = 1;
const shardBytes = 2;
/** Words that follow those of the key. */
const factWords = rowWords - openedAtAt;
/** Reused buffers. */
const words = new Uint32Array(rowWords);
const addressWords = new Uint32Array(mappedBytes / wordBytes);

/** Shard, address, protocol, peer, ports, owner. */
export function keyOfFlow(shard: number, { key, owner }: LiveFlow): Buffer {
  const name = Buffer.from(owner);
  const bytes = Buffer.allocUnsafe(shardBytes + mappedBytes + kindBytes + wordBytes * (keyWords - 1) + name.length);
  let at = bytes.writeUInt16BE(shard);
  writeIpAddressWords(key.address, addressWords);
  for (const word of addressWords) at = bytes.writeUInt32BE(word, at);
  at = bytes.writeUInt8(key.protocol === "tcp" ? 6 : 17, at);
  writeRowWords({ key, state: "open", openedAtMs: 0, generation: 0n }, words);
  for (const word of words.subarray(0, kindAt)) at = bytes.writeUInt32BE(word, at);
  bytes.set(name, at);
  return bytes;
}

/** State, time of opening, generation, and sequence of the message that reported the flow. */
export function valueOfFlow(flow: LiveFlow, changedAt: bigint): Buffer {
  writeRowWords(flow, words);
  writeLong(words, changedAtAt, changedAt);
  const bytes = Buffer.allocUnsafe(kindBytes + wordBytes * factWords);
  let at = bytes.writeUInt8((words[kindAt] ?? 0) & 0xff);
  for (const word of words.subarray(openedAtAt)) at = bytes.writeUInt32BE(word, at);
  return bytes;
}
