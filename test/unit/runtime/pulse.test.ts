import { expect, it } from "vitest";
import { nextPulseMs, systemClock } from "../../../src/runtime/clock.ts";
import { everyPulse, News, nextPulse } from "../../../src/runtime/pulse.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const { signal } = new AbortController();
const dayMs = 86_400_000;

it("jobs of one pulse share a timer, which ends with the last of them", () => {
  const timers = (): number => process.getActiveResourcesInfo().filter((kind) => kind === "Timeout").length;
  const before = timers();
  const jobs = [1, 2, 3].map(() => systemClock.atPulse(dayMs, () => undefined));
  for (const job of jobs) {
    expect(timers()).toBe(before + 1);
    job[Symbol.dispose]();
  }
  expect(timers()).toBe(before);
});

it("a loop never gets the same pulse twice", async () => {
  const times = new Set<number>();
  for (let round = 0; round < 20; round++) {
    times.add(nextPulseMs(5));
    await nextPulse(systemClock, 5, signal);
  }
  expect(times.size).toBe(20);
});

it("a job runs at the multiples of its period until it is disposed", async () => {
  const clock = new SimulatedClock();
  const times: number[] = [];
  await clock.advance(130);
  const job = everyPulse(clock, 500, () => times.push(clock.monotonicMs()));
  await clock.advance(1_000);
  job[Symbol.dispose]();
  await clock.advance(1_000);
  expect(times).toEqual([500, 1_000]);
});

it("news ends one wait, also if it came before, and an abort ends the next", async () => {
  const news = new News();
  const end = new AbortController();
  const wait = (): Promise<void> => news.waitAtMost(systemClock, dayMs, end.signal);
  await Promise.all([wait(), news.notify()]);
  news.notify();
  news.notify();
  await wait();
  const last = wait();
  end.abort(new Error("enough"));
  await expect(last).rejects.toThrow("enough");
  await expect(wait()).rejects.toThrow("enough");
});
