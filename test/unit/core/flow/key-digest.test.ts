import fc from "fast-check";
import { expect, test } from "vitest";
import { flowKeyText } from "../../../../src/core/flow/flow.ts";
import { KeyDigest } from "../../../../src/core/flow/key-digest.ts";
import { anyKey, keyOf } from "../../../support/flows.ts";

/** A direct implementation of the FNV-1a specification. */
function fnv1a64(text: string): bigint {
  let hash = 0xcbf29ce484222325n;
  for (const byte of Buffer.from(text)) hash = ((hash ^ BigInt(byte)) * 0x100000001b3n) & 0xffff_ffff_ffff_ffffn;
  return hash;
}

test("a key's hash is the 64-bit FNV-1a of its text, for both protocols and families", () => {
  for (const key of fc.sample(anyKey, 500)) {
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
