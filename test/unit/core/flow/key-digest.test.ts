import * as fc from "fast-check";
import { expect, test } from "vitest";
import { type FlowKey, flowKeyText } from "../../../../src/core/flow/flow.ts";
import { keyWords, writeKeyWords } from "../../../../src/core/flow/flow-words.ts";
import { isSameDigest, KeyDigest, SlotDigests, slotOf } from "../../../../src/core/flow/key-digest.ts";
import { anyKey, ip, keyOf } from "../../../support/flows.ts";

/** A direct implementation of the FNV-1a specification. */
function fnv1a64(text: string): bigint {
  let hash = 0xcbf29ce484222325n;
  for (const byte of Buffer.from(text)) hash = ((hash ^ BigInt(byte)) * 0x100000001b3n) & 0xffff_ffff_ffff_ffffn;
  return hash;
}

test("a key's hash is the 64-bit FNV-1a of its text, for both protocols and families", async () => {
  for (const key of await fc.sample(anyKey, { numRuns: 500 })) {
    const digest = new KeyDigest();
    digest.add(key);
    expect(digest.keyXor).toBe(fnv1a64(flowKeyText(key)));
  }
});

test("the merged digest of two parts equals the digest of the whole", () => {
  const [left, right, whole] = [new KeyDigest(), new KeyDigest(), new KeyDigest()];
  for (const port of [1, 2]) left.add(keyOf(port));
  for (const port of [3, 4]) right.add(keyOf(port));
  for (const port of [4, 3, 2, 1]) whole.add(keyOf(port));
  left.merge(right);
  expect([left.flows, left.keyXor]).toEqual([whole.flows, whole.keyXor]);
});

test.each<Partial<FlowKey>>([
  { port: 80 },
  { protocol: "udp" },
  { address: ip("203.0.113.11") },
  ...[10, 100, 1_000, 10_000].map((peerPort) => ({ peerPort })),
])("a packed key has its own hash if it differs from the last key only in %j", (difference) => {
  const [key, digest, words] = [{ ...keyOf(1), ...difference }, new KeyDigest(), new Uint32Array(keyWords)];
  writeKeyWords(key, words);
  digest.add(keyOf(1));
  digest.addWords(key.address, words, 0);
  expect(digest.keyXor).toBe(fnv1a64(flowKeyText(key)) ^ fnv1a64(flowKeyText(keyOf(1))));
  digest.remove(keyOf(1));
  expect([digest.flows, digest.keyXor]).toEqual([1, fnv1a64(flowKeyText(key))]);
});

test("keys spread over all 64 slots, and each slot has the digest of its keys", () => {
  const keys = Array.from({ length: 1_000 }, (_, port) => keyOf(port));
  const digests = new SlotDigests();
  for (const key of keys) digests.add(key);
  expect(new Set(keys.map(slotOf)).size).toBe(64);
  expect(digests.sum((slot) => slot === 5).flows).toBe(keys.filter((key) => slotOf(key) === 5).length);
});

test("digests differ if their counts or their hashes do", () => {
  const digest = { flows: 1, keyXor: 1n };
  expect([{}, { flows: 2 }, { keyXor: 2n }].map((more) => isSameDigest(digest, { ...digest, ...more }))).toEqual([
    true,
    false,
    false,
  ]);
});
