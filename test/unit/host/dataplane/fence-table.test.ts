import { describe, expect, test } from "vitest";
import type { Fence } from "../../../../src/core/node/fence.ts";
import { checkFence, parseFenceListing, renderFence } from "../../../../src/host/dataplane/nft/fence-table.ts";

const fence: Fence = { term: 7n, leader: "coordinator1", generation: 12n, digest: `${"00ff10".repeat(10)}abcd` };

describe("the fence in the kernel", () => {
  test("is the comment of a separate table, which is replaced as a whole", () => {
    expect(renderFence(fence)).toBe(
      [
        "add table inet baton_fence",
        "delete table inet baton_fence",
        'add table inet baton_fence { comment "7 coordinator1 12 AP8QAP8QAP8QAP8QAP8QAP8QAP8QAP8QAP8QAP8Qq80"; }',
        "add chain inet baton_fence first",
        "add chain inet baton_fence written",
        "add rule inet baton_fence written return",
        "delete chain inet baton_fence first",
        "",
      ].join("\n"),
    );
  });

  test("can be parsed from the output of nft", () => {
    const [, comment = ""] = /(comment ".*")/.exec(renderFence(fence)) ?? [];
    expect(parseFenceListing(`table inet baton_fence {\n\t${comment}\n}\n`)).toEqual(fence);
  });

  test("has the lease as the name of a chain, because the comment has no room for it", () => {
    const leased = { ...fence, lease: "0123456789abcdef01234567" };
    expect(renderFence(leased)).toBe(
      `${renderFence(fence)}add chain inet baton_fence lease_0123456789abcdef01234567\n`,
    );
    const [, comment = ""] = /(comment ".*")/.exec(renderFence(fence)) ?? [];
    const listing = `table inet baton_fence {\n\t${comment}\n\tchain lease_${leased.lease} {\n\t}\n}\n`;
    expect(parseFenceListing(listing)).toEqual(leased);
  });

  test("is undefined if the table has another format", () => {
    expect(parseFenceListing("table inet baton_fence {\n}\n")).toBeUndefined();
    expect(parseFenceListing('table inet baton_fence {\n\tcomment "generation 5"\n}\n')).toBeUndefined();
  });

  test.each([
    ["an invalid name of the leader", { ...fence, leader: 'x"; delete' }],
    ["an invalid lease", { ...fence, lease: "x; delete" }],
    ["a digest of the wrong length", { ...fence, digest: "00" }],
    [
      "values that don't fit into the comment",
      { ...fence, leader: "c".repeat(63), term: 10n ** 12n, generation: 10n ** 12n },
    ],
  ])("can't have %s", (_, bad) => {
    expect(checkFence(bad)).toBeDefined();
    expect(() => renderFence(bad)).toThrow(RangeError);
  });

  test("has room for the longest name with a term of nine digits and a generation of ten", () => {
    const long = { ...fence, leader: "c".repeat(63), term: 999_999_999n, generation: 9_999_999_999n };
    expect(checkFence(long)).toBeUndefined();
  });
});
