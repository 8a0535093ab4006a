import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { busyShare, idleProcessors, processorTimes } from "../../../src/runtime/processor-times.ts";
import { temporaryDirectory } from "../../support/tracker.ts";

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

// The columns are user, nice, system, idle, iowait, irq, softirq, steal, guest and guest_nice.
it.each([
  ["the kernel's work on packets", "5 0 0 20 0 0 75 0 0 0", 0.8],
  ["stolen time", "5 0 5 10 0 0 0 80 0 0", 0.9],
  ["guests once", "40 10 0 50 0 0 0 0 40 10", 0.5],
  ["no wait for a disk", "10 0 5 5 75 5 0 0 0 0", 0.2],
])("the busy share includes %s", async (_what, ticks, share) => {
  await using directory = await temporaryDirectory();
  const file = join(directory.path, "stat");
  const withoutFile = processorTimes(file);
  writeFileSync(file, `cpu  ${ticks}\ncpu0 ${ticks}\ncpu1 0 0 0 0 0 0 0 0 0 0\nintr 7 1 2\n`);
  const after = processorTimes(file);
  expect([busyShare(withoutFile, after), after.processors]).toEqual([share, 2]);
});
