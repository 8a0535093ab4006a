import { expect, it } from "vitest";
import { intervalMsOf, priorityChanges } from "../../../src/host/dataplane/floating/vrrp-rules.ts";

/** A run of ones of each length at each place, so that every carry occurs. */
const checksums = Array.from({ length: 17 * 16 }, (_, index) => {
  const ones = ((1n << BigInt(index >> 4)) - 1n) << BigInt(index % 16);
  return (ones | (ones >> 16n)) & 0xffffn;
});

it.each([
  ["clear", 0n],
  ["set", 255n],
] as const)(
  "the rules that %s a priority's bits keep the checksum right and the other fields as they are",
  (action, wanted) => {
    const changes = priorityChanges(action, 8);
    const wrong: bigint[] = [];
    for (const priority of [0n, 1n, 2n, 4n, 8n, 16n, 32n, 64n, 128n, 100n].flatMap((each) => [each, 255n - each]))
      for (const checksum of checksums) {
        const before = (priority << 40n) | (0x01_0164n << 16n) | checksum;
        const after = changes.reduce(
          (bits, { mask, value, flip }) => ((bits & mask) === value ? bits ^ flip : bits),
          before,
        );
        // The sum of 16-bit words in ones' complement is the remainder by 65,535.
        if (after >> 16n !== ((wanted << 24n) | 0x01_0164n) || after % 0xffffn !== before % 0xffffn) wrong.push(before);
      }
    expect(wrong).toEqual([]);
  },
);

it("reads the interval of both versions of VRRP", () => {
  expect(intervalMsOf(2, Uint8Array.of(1, 3))).toBe(3_000);
  expect(intervalMsOf(3, Uint8Array.of(1, 44))).toBe(3_000);
});
