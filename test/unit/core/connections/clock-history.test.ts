import { describe, expect, it } from "vitest";
import { ClockHistory, type ClockPeriod } from "../../../../src/core/connections/clock-history.ts";

const bootMs = 1_800_000_000_000;

function host() {
  const time = { steadyMs: 1_000_000, offsetMs: bootMs };
  const clocks = { steadyMs: () => time.steadyMs, wallMs: () => time.steadyMs + time.offsetMs };
  return { time, wallMs: clocks.wallMs, start: (saved?: readonly ClockPeriod[]) => new ClockHistory(clocks, saved) };
}

describe.each([300_000, -300_000])("a step of the clock by %d ms (T13)", (stepMs) => {
  it("does not move an event that was stamped before it and is read after it", () => {
    const { time, wallMs, start } = host();
    const history = start();
    time.steadyMs += 600_000;
    history.nowMs();
    const stampedMs = wallMs();
    time.steadyMs += 200;
    time.offsetMs += stepMs;
    expect([history.steadyOf(stampedMs), history.steadyOf(wallMs())]).toEqual([1_600_000, 1_600_200]);
  });

  it.each(["in the last run", "between two runs"])("%s does not move a connection of that run", (when) => {
    const { time, wallMs, start } = host();
    const first = start();
    const openedAtMs = wallMs();
    time.steadyMs += 8_000;
    first.nowMs();
    time.offsetMs += stepMs;
    if (when === "in the last run") first.nowMs();
    time.steadyMs += 8_000;
    expect(start(first.periods).steadyOfLastRun(openedAtMs)).toBe(1_000_000);
  });

  it("lies within the readings of a period around it, and not within those of a later one", () => {
    const { time, wallMs, start } = host();
    const history = start();
    const readings = [wallMs()];
    for (let second = 1; second <= 10; second++) {
      time.steadyMs += 1_000;
      if (second === 5) time.offsetMs += stepMs;
      readings.push(wallMs());
      history.nowMs();
    }
    const { fromMs, toMs } = history.readingsSince(1_000_000);
    expect(readings.filter((ms) => ms < fromMs || ms > toMs)).toEqual([]);
    expect(toMs - fromMs).toBeLessThanOrEqual(310_000);
    expect(history.readingsSince(1_008_000)).toEqual({ fromMs: wallMs() - 2_000, toMs: wallMs() });
  });
});

it("an interruption between the readings of the two clocks is no step", () => {
  let [steadyMs, delayMs] = [0, 0];
  const wallMs = (): number => {
    steadyMs += delayMs;
    delayMs = 0;
    return bootMs + steadyMs;
  };
  const history = new ClockHistory({ steadyMs: () => steadyMs, wallMs });
  delayMs = 500;
  expect([history.nowMs(), history.periods.length]).toEqual([500, 1]);
});
