import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { SilenceWatch } from "../../../../src/cluster/rpc/client/silence-watch.ts";

const heardWithinMs = 3_500;
let stoodMs: number;

beforeEach(() => {
  stoodMs = 0;
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "Date"], now: 0 });
  vi.spyOn(performance, "now").mockImplementation(() => Date.now() + stoodMs);
});
afterEach(() => {
  vi.restoreAllMocks();
  vi.useRealTimers();
});

test.each([
  [0, 0],
  [200, 200],
  [60_000, heardWithinMs],
])("a node that notices a silence %i ms late waits another %i ms for the coordinator", (lateMs, moreMs) => {
  const onSilence = vi.fn();
  using watch = new SilenceWatch(onSilence);
  watch.pace = { heardWithinMs, reconnectWithinMs: 0 };
  stoodMs = lateMs;
  vi.advanceTimersByTime(heardWithinMs + moreMs - 1);
  expect(onSilence).not.toHaveBeenCalled();
  vi.advanceTimersByTime(1);
  expect(onSilence).toHaveBeenCalledOnce();
});
