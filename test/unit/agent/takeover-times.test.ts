import { expect, test } from "vitest";
import { TakeoverTimes } from "../../../src/agent/claims/takeover-times.ts";
import { ip } from "../../support/fake-cluster.ts";

const address = ip("10.0.1.100");
const claim = { address, hostAddress: ip("10.0.1.12"), wasAnswered: true, taken: { generation: 1n, takeovers: 1 } };
const ageIn = (times: TakeoverTimes): number | undefined =>
  times.withAges([{ address, holds: true, unanswered: 0, takenFrom: 1n }])[0]?.takenAgoMs;
const clockAt = (nowMs: number, monotonicMs: number) => ({ nowMs: () => nowMs, monotonicMs: () => monotonicMs });

test("the age of a takeover ignores a step of the clock, and begins again with the next takeover", () => {
  const clock = clockAt(1_000_000, 0);
  const times = new TakeoverTimes(clock);
  times.update([claim]);
  Object.assign(clock, clockAt(9_000_000, 5_000));
  times.update([claim]);
  expect(ageIn(times)).toBe(5_000);
  times.update([]);
  times.update([claim]);
  expect(ageIn(times)).toBe(0);
});

test("it outlasts a restart, and stays unknown if an older version has saved the claim", () => {
  const saved = new TakeoverTimes(clockAt(1_000_000, 700)).update([claim]);
  expect(ageIn(new TakeoverTimes(clockAt(1_060_000, 0), saved))).toBe(60_000);
  const upgraded = new TakeoverTimes(clockAt(1_060_000, 0), [claim]);
  upgraded.update([claim]);
  expect(ageIn(upgraded)).toBeUndefined();
});
