/** The least evidence for a stall, and the arithmetic of a drain's estimate. */
import { expect, it } from "vitest";
import type { ProgressCounts } from "../../../../src/core/flow/progress.ts";
import { estimateEnd, noteDrainProgress, withSample } from "../../../../src/core/remap/drain-estimate.ts";
import { noFlows } from "../../../../src/core/remap/record.ts";
import { judge, noStall, type Reading } from "../../../../src/core/remap/stall.ts";
import { address, contextOf, type Node, nowMs, offline, remapIn } from "./facts.ts";

type Second = Partial<ProgressCounts & Omit<Reading, "progress">>;

/** The index of the first reading with a verdict, and that verdict. */
function firstVerdict(readings: readonly Second[], stepMs = 1_000): string {
  let state = noStall;
  for (const [index, reading] of readings.entries()) {
    const progress = { sampled: 100, working: 0, stalled: 0, unheard: 0, unserved: 0, ...reading };
    state = judge(state, {
      atMs: 50_000 + index * stepMs,
      atSwitch: 100,
      open: 100,
      answersDirectly: false,
      progress,
      ...reading,
    });
    if (state.place !== undefined) return `${index} ${state.place}`;
  }
  return "none";
}

it.each<[Second, Second, string]>([
  [{}, { stalled: 10 }, "8 unlocated"],
  [{}, { stalled: 9 }, "none"],
  [{}, { stalled: 10, working: 10 }, "none"],
  [{}, { stalled: 6, atSwitch: 10 }, "8 unlocated"],
  [{}, { stalled: 5, atSwitch: 10 }, "none"],
  [{}, { stalled: 3, atSwitch: 3 }, "none"],
  [{ stalled: 1 }, { stalled: 10 }, "none"],
  [{ stalled: 1 }, { stalled: 10, unserved: 10 }, "8 behind-source"],
  [{}, { stalled: 10, unserved: 5 }, "8 unlocated"],
  [{ open: 110 }, { stalled: 10 }, "none"],
  [{ open: 119 }, { stalled: 10, sampled: 50 }, "8 unlocated"],
  [{ stalled: 10 }, { stalled: 10 }, "3 unlocated"],
])("without counters, six readings of %j and then %j give the verdict: %s (R20)", (before, after, verdict) => {
  expect(firstVerdict([...Array(6).fill(before), ...Array(8).fill(after)], 900)).toBe(verdict);
});

const counted = (packets: number, on: readonly number[], more: Second = {}): Second[] =>
  Array.from({ length: 12 }, (_, index) => {
    const counts = (bytes: readonly number[]) => ({
      packets: packets * index,
      bytes: bytes.map((one) => one * index) as [number, number, number, number],
    });
    return { way: { on: counts(on), back: counts([9, 9, 9, 9]) }, ...more };
  });

it.each<[string, Second[], number, string]>([
  ["2.8 s", counted(10, [100, 10, 10, 10]), 700, "4 in-target"],
  ["three readings", counted(10, [100, 0, 0, 0]), 5_000, "3 in-target"],
  ["ten packets", counted(1, [100, 0, 0, 0]), 1_000, "10 in-target"],
  ["fewer packets with few connections", counted(1, [100, 0, 0, 0], { open: 5 }), 1_000, "5 in-target"],
  ["nine tenths of the bytes", counted(10, [100, 11, 11, 11]), 1_000, "none"],
  ["bytes that no later point has counted", counted(10, [100, 0, 0, 100]), 1_000, "none"],
  ["bytes that all earlier points have counted", counted(10, [0, 0, 100, 0]), 1_000, "none"],
  [
    "in a jam, 40 bytes for each connection within a host",
    counted(10, [1_000, 800, 800, 800], { stalled: 10 }),
    1_000,
    "3 in-target",
  ],
  ["no fewer bytes than that", counted(10, [1_000, 801, 801, 801], { stalled: 10 }), 1_000, "3 back-to-clients"],
  [
    "in a jam, over a third of the bytes between hosts",
    counted(10, [900, 900, 600, 600], { stalled: 10 }),
    1_000,
    "3 back-to-clients",
  ],
  [
    "a place in the source if the data has arrived",
    counted(10, [1_000, 800, 800, 600], { stalled: 10, unserved: 10 }),
    1_000,
    "3 in-source",
  ],
])("a loss needs %s (R20)", (_what, readings, stepMs, verdict) => {
  expect(firstVerdict(readings, stepMs)).toBe(verdict);
});

const sample = (atMs: number, remaining: number, newAtTarget = 0) => ({ atMs, remaining, newAtTarget });

it.each([
  [100, 50, 10, 750],
  [128, 32, 8, 6_000],
  [100, 10, 0, 0],
])("flows that fall from %i over %i to %i in 6 s end after %i ms more", (first, middle, last, leftMs) => {
  const samples = [sample(1_000, first), sample(4_000, middle), sample(7_000, last)];
  expect([
    estimateEnd(samples, 6_999),
    estimateEnd(samples, 7_000),
    estimateEnd(samples, 21_999),
    estimateEnd(samples, 22_000),
  ]).toEqual([undefined, { endsAtMs: 7_000 + leftMs }, undefined, {}]);
});

it("a sample needs a second and a changed figure", () => {
  const next = [
    sample(nowMs + 999, 4),
    sample(nowMs + 1_000, 5),
    sample(nowMs + 1_000, 4),
    sample(nowMs + 1_000, 5, 1),
  ];
  expect(next.map((one) => withSample([sample(nowMs, 5)], one).length)).toEqual([1, 1, 2, 2]);
});

it.each<[number, number, Node, number | undefined]>([
  [80, 44_000, {}, 44_000],
  [80, 44_001, {}, 40_000],
  [1, 0, {}, 500],
  [80, 44_000, offline, undefined],
  [0, 0, {}, undefined],
])(
  "with %i flows left, an estimate of %i ms and the source %j, the next estimate is %s ms",
  (remaining, knownMs, a, nextMs) => {
    const samples = [sample(nowMs - 10_000, remaining + 20), sample(nowMs - 5_000, remaining + 10)];
    const state = remapIn("draining", {
      flows: { ...noFlows, atSwitch: 100, remaining },
      live: { samples, estimate: { endsAtMs: nowMs + knownMs } },
    });
    const groups = { ports: [], networks: [], ages: [] };
    const { live } = noteDrainProgress(state, contextOf(state, { a: { ...a, censuses: [{ address, ...groups }] } }));
    expect([live.estimate?.endsAtMs, live.busy]).toEqual([
      nextMs && nowMs + nextMs,
      remaining > 0 ? groups : undefined,
    ]);
  },
);
