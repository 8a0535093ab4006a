import { describe, expect, test } from "vitest";
import { type Fence, judgeFence } from "../../../../src/core/node/fence.ts";

const held: Fence = { term: 5n, leader: "coordinator1", lease: "cc", generation: 40n, digest: "aa" };

describe("a node's fence (F1)", () => {
  test("accepts any state if the node has none", () => {
    expect(judgeFence(undefined, held)).toEqual({ kind: "apply" });
  });

  test.each<[string, Partial<Fence>]>([
    ["a higher generation", { generation: 41n, digest: "bb" }],
    ["a higher generation of a higher term, by another leader", { term: 6n, leader: "coordinator2", generation: 41n }],
  ])("accepts %s", (_what, change) => {
    expect(judgeFence(held, { ...held, ...change })).toEqual({ kind: "apply" });
  });

  test.each<[string, Partial<Fence>]>([
    ["the same fence", {}],
    ["the same content under a newer term", { term: 6n, leader: "coordinator2" }],
  ])("treats %s as a repetition", (_what, change) => {
    expect(judgeFence(held, { ...held, ...change })).toEqual({ kind: "repeat" });
  });

  test.each<[string, Partial<Fence>, RegExp]>([
    ["a lower term, even with a higher generation", { term: 4n, generation: 99n }, /term 4 is below 5/],
    ["another leader in the same term", { leader: "coordinator2", generation: 41n }, /belongs to coordinator1/],
    [
      "another lease of the same term and leader",
      { lease: "dd", generation: 41n },
      /has another lease than this node's state/,
    ],
    ["a lower generation", { generation: 39n }, /generation 39 is below 40/],
    ["a lower generation of a higher term", { term: 6n, generation: 39n }, /generation 39 is below 40/],
    ["an equal generation with other content", { digest: "bb" }, /was already applied with other content/],
  ])("refuses %s and states the reason", (_what, change, reason) => {
    expect(judgeFence(held, { ...held, ...change })).toEqual({ kind: "refuse", reason: expect.stringMatching(reason) });
  });
});
