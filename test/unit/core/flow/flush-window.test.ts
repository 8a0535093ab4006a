import { describe, expect, test } from "vitest";
import { defaultFlushLimits, type FlushLimits, FlushWindow } from "../../../../src/core/flow/flush-window.ts";

/**
 * Simulates `busy` instances that always have changes to publish to one stream. Returns the number of messages in the
 * last second.
 */
function cluster(limits: FlushLimits, busy: number, seconds: number): { windows: FlushWindow[]; lastSecond: number } {
  const windows = Array.from({ length: busy }, () => new FlushWindow(limits));
  const dueMs = windows.map((_, index) => (index * 7) % 50);
  let sequence = 0n;
  let lastSecond = 0;
  for (let nowMs = 0; nowMs < seconds * 1_000; nowMs++)
    for (const [index, window] of windows.entries()) {
      if ((dueMs[index] ?? 0) > nowMs) continue;
      sequence += 1n;
      window.stored(sequence, nowMs);
      dueMs[index] = nowMs + window.windowMs;
      if (nowMs >= (seconds - 1) * 1_000) lastSecond++;
    }
  return { windows, lastSecond };
}

describe("the flush window", () => {
  test("stays at its minimum while the cluster is within its budget", () => {
    const { windows, lastSecond } = cluster({ ...defaultFlushLimits, messagesPerSecond: 1_000 }, 20, 10);
    expect(windows.map((window) => window.windowMs)).toEqual(Array(20).fill(50));
    expect(lastSecond).toBe(400);
  });

  test("widens until the whole cluster is within its budget, but no further than needed (E15)", () => {
    const { lastSecond } = cluster({ ...defaultFlushLimits, messagesPerSecond: 500 }, 100, 30);
    expect(lastSecond).toBeLessThanOrEqual(500);
    expect(lastSecond).toBeGreaterThan(250);
  });

  test("never exceeds its maximum (E15)", () => {
    const { windows } = cluster({ ...defaultFlushLimits, messagesPerSecond: 10 }, 50, 30);
    expect(Math.max(...windows.map((window) => window.windowMs))).toBe(1_000);
  });

  test("narrows again when the load has dropped", () => {
    const window = new FlushWindow({ ...defaultFlushLimits, messagesPerSecond: 100 });
    for (let second = 0; second < 10; second++) window.stored(BigInt(second * 1_000), second * 1_000);
    expect(window.windowMs).toBe(1_000);
    for (let second = 10; second < 20; second++) window.stored(BigInt(9_000 + second), second * 1_000);
    expect(window.windowMs).toBe(50);
  });

  test("stays at 0 if its limits are 0", () => {
    const { windows } = cluster({ windowMinMs: 0, windowMaxMs: 0, messagesPerSecond: 1 }, 3, 3);
    expect(windows.map((window) => window.windowMs)).toEqual([0, 0, 0]);
  });

  test("starts a new measurement when the sequence of the stream has decreased", () => {
    const window = new FlushWindow({ ...defaultFlushLimits, messagesPerSecond: 100 });
    window.stored(1_000_000n, 0);
    window.stored(1n, 5_000);
    window.stored(2n, 6_000);
    expect([window.windowMs, window.messagesPerSecond]).toEqual([50, 1]);
  });
});

test("a flush window of 0 widens and narrows by the load of each second, at most twofold", () => {
  const window = new FlushWindow({ windowMinMs: 0, windowMaxMs: 1_000, messagesPerSecond: 100 });
  let sequence = 0n;
  const widths = [0n, 80n, 900n, 120n, 0n, 0n, 900n, 0n].map((messages, second) => {
    sequence += messages;
    for (const ms of [0, 999]) window.stored(sequence, second * 1_000 + ms);
    return window.windowMs;
  });
  expect(widths).toEqual([0, 0, 20, 30, 15, 0, 20, 10]);
  window.stored(1n, 9_000);
  expect(window.windowMs).toBe(10);
});
