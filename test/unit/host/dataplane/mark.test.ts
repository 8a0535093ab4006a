import { describe, expect, test } from "vitest";
import {
  arrivedMark,
  connectionMark,
  defaultMarkMask,
  freeMask,
  markBitsOfRule,
  markLayout,
  packetMark,
} from "../../../../src/host/dataplane/nft/mark.ts";

const layout = markLayout(defaultMarkMask) ?? { mask: 0, shift: 0 };

describe("marks", () => {
  test("stay within the mask for every link and role", () => {
    for (const role of ["followed", "returned", "egress"] as const)
      for (const link of [1, 512, 1023]) {
        const mark = packetMark(layout, role, link);
        expect((mark & ~layout.mask) >>> 0).toBe(0);
        expect(mark).toBeGreaterThan(0);
      }
  });

  test("are different for every role and link", () => {
    const marks = [1, 2, 1023].flatMap((link) =>
      (["followed", "returned", "egress"] as const).map((role) => packetMark(layout, role, link)),
    );
    expect(new Set([...marks, arrivedMark(layout)]).size).toBe(marks.length + 1);
  });

  test("of a connection contain the generation, so that those of earlier remaps don't match", () => {
    expect(connectionMark(layout, "old", 7n)).not.toBe(connectionMark(layout, "old", 8n));
    expect(connectionMark(layout, "old", 7n)).not.toBe(connectionMark(layout, "new", 7n));
  });

  test("can use the highest bits", () => {
    expect(markLayout(0xfff00000)).toEqual({ mask: 0xfff00000, shift: 20 });
    expect(packetMark({ mask: 0xfff00000, shift: 20 }, "egress", 1023)).toBe(0xfff00000);
  });

  test.each([0, 0xff, 0x1fff0000, 0x0f0f0f00])(
    "reject the mask %i, which does not have twelve contiguous bits",
    (mask) => {
      expect(markLayout(mask)).toBeUndefined();
    },
  );

  test.each([
    ["meta mark set meta mark & 0xff00ffff | 0x00040000", 0x00ff0000],
    ["ct mark set ct mark and 0xff00ffff xor 0x40000", 0x00ff0000],
    ["meta mark & 0x00ff0000 == 0x00040000 accept", 0x00ff0000],
    ["meta mark 0x0000ca6c accept", 0xca6c],
    ["ct mark set 0x00000001", 1],
    ["meta mark set ct mark", 0],
  ])("of others are recognized in the rule %s", (rule, bits) => {
    expect(markBitsOfRule(rule)).toBe(bits);
  });

  test("have a free mask beside the bits of others, if there is one", () => {
    expect([0, 0x00ff0000, 0xfff0_0fff].map(freeMask)).toEqual([0xfff00000, 0x0000fff0, undefined]);
    for (const used of [0, 0x00ff0000]) expect(markLayout(freeMask(used) ?? 0)).toBeDefined();
  });
});
