import { expect, it } from "vitest";
import { busyShare, idleProcessors, processorTimes } from "../../../src/runtime/processor-times.ts";

const before = { processors: 4, busyMs: 7_000, idleMs: 9_000 };

it("one of four processors that works for a second leaves three idle", () => {
  const after = { processors: 4, busyMs: 8_000, idleMs: 12_000 };
  expect([busyShare(before, after), idleProcessors(before, after, 1_000)]).toEqual([0.25, 3]);
});

it("two readings within one tick of the kernel show no load", () => {
  expect(busyShare(before, before)).toBe(0);
});

it("a reading that comes late shows no more idle processors than the host has", () => {
  expect(idleProcessors(before, { ...before, idleMs: 19_000 }, 1_000)).toBe(4);
});

it("the work of this process counts as busy time", () => {
  const [first, usage] = [processorTimes(), process.cpuUsage()];
  while (process.cpuUsage(usage).user < 100_000);
  expect(processorTimes().busyMs).toBeGreaterThan(first.busyMs);
});
