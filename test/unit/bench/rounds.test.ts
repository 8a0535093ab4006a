import { describe, expect, it } from "vitest";
import { costOf, shuffled } from "../../bench/cost/rounds.ts";

describe("the cost of a path", () => {
  it("is compared round by round, so that a slow round does not change it", () => {
    const cost = costOf([110, 1_200, 130, 140], [100, 1_000, 100, 100]);
    expect(cost).toEqual({ baselineNs: 100, extraNs: 30, ratio: { lower: 1.1, median: 1.2, upper: 1.3 } });
  });

  it("is measured in an order that the random numbers decide", () => {
    const numbers = [0.9, 0.1, 0.5];
    expect(shuffled(["a", "b", "c"], () => numbers.shift() ?? 0)).toEqual(["b", "c", "a"]);
  });
});
