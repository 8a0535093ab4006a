import { expect, it } from "vitest";
import { defaultFlushLimits } from "../../../../src/core/flow/flush-window.ts";
import { readingPauseMs } from "../../../../src/core/flow/reading-pause.ts";

it.each([
  ["during a remap", 5, {}, false, 1_000],
  ["on a quiet host", 50, {}, true, 10],
  ["on a busy host", 250, {}, true, 1_000],
  ["in a flood", 50, {}, true, 20_000],
  ["with a short least window", 10, { windowMinMs: 10 }, true, 1_000],
  ["with a short longest window", 100, { windowMaxMs: 100 }, true, 1_000],
])("%s, an agent reads connection events after %i ms (E15)", (_when, pauseMs, limits, isAtRest, events) => {
  expect(readingPauseMs({ ...defaultFlushLimits, ...limits }, isAtRest, events)).toBe(pauseMs);
});

it("an agent gathers the events of a steady trickle, except during a remap (E15)", () => {
  expect([true, false].map((isAtRest) => readingPauseMs(defaultFlushLimits, isAtRest, 4, 20))).toEqual([250, 5]);
});

it("a host is busy with 100 to 5,000 events in a reading, or from the eighth reading in a row", () => {
  expect([99, 100, 5_000, 5_001].map((events) => readingPauseMs(defaultFlushLimits, true, events))).toEqual([
    50, 250, 250, 50,
  ]);
  expect([7, 8].map((readings) => readingPauseMs(defaultFlushLimits, true, 1, readings))).toEqual([50, 250]);
});
