import { expect, test } from "vitest";
import { type DrainSample, samplesMax } from "../../../../src/core/api/drain.ts";
import { estimateEnd, withSample } from "../../../../src/core/remap/drain-estimate.ts";

function samplesOver(seconds: number, remainingAt: (second: number) => number): readonly DrainSample[] {
  const at = (second: number) => ({ atMs: second * 1_000, remaining: Math.round(remainingAt(second)), newAtTarget: 0 });
  let samples: readonly DrainSample[] = [at(0)];
  for (let second = 1; second <= seconds; second++) samples = withSample(samples, at(second));
  return samples;
}

test.each<[string, (second: number) => number, number]>([
  ["evenly", (second) => 1_000 - 10 * second, 100],
  // Less than half a connection is left after 11 halvings.
  ["by half in 10 s", (second) => 1_024 / 2 ** (second / 10), 110],
])("the end of a drain that falls %s is estimated", (_, remainingAt, endSecond) => {
  expect((estimateEnd(samplesOver(40, remainingAt), 40_000)?.endsAtMs as number) / 1_000).toBeCloseTo(endSecond, 0);
});

test("a drain that has stopped falling has no end, and a young one has no estimate", () => {
  const samples = samplesOver(60, (second) => Math.max(50, 100 - 5 * second));
  expect([estimateEnd(samples, 60_000), estimateEnd(samples, 5_000)]).toEqual([{}, undefined]);
});

test("a drain of a day keeps few samples, from its start to its end", () => {
  const samples = samplesOver(86_400, (second) => 100_000 - second);
  expect(samples.length).toBeLessThanOrEqual(samplesMax);
  expect([samples[0]?.atMs, (samples.at(-1)?.atMs as number) > 84_000_000]).toEqual([0, true]);
});

test("connections that fell four seconds ago are not called steady, unlike those that never fell", () => {
  const fallen = samplesOver(7, (second) => (second < 3 ? 40 : 20));
  expect(estimateEnd(fallen, 7_000)).toBeUndefined();
  expect(estimateEnd(fallen, 20_000)).toEqual({});
  expect(estimateEnd(fallen.slice(0, 1), 7_000)).toEqual({});
});
