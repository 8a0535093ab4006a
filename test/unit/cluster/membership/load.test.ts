import { describe, expect, it } from "vitest";
import { lanConfig } from "../../../../src/cluster/gossip/config.ts";
import {
  applicationLoadOf,
  isApplicationCause,
  LoadAverage,
  LoadMeter,
  loadOf,
  loadSources,
  smoothed,
} from "../../../../src/cluster/membership/load.ts";
import { sleep } from "../../../../src/runtime/retry.ts";

const idle = { loop: 0, host: 0, delayMs: 0 };
const signal = AbortSignal.timeout(20_000);

describe("a load", () => {
  it("is the highest utilization among its sources, from 0 to 1", () => {
    expect(loadOf(idle, loadSources)).toBe(0);
    expect(loadOf({ ...idle, loop: 0.7, host: 0.2 }, loadSources)).toBe(0.7);
    expect(loadOf({ ...idle, loop: 0.1, host: 0.9 }, loadSources)).toBe(0.9);
    expect(loadOf({ ...idle, delayMs: 125 }, loadSources)).toBe(0.5);
    expect(loadOf({ loop: 1, host: 1, delayMs: 4_000 }, loadSources)).toBe(1);
    expect(loadOf({ ...idle, delayMs: -1 }, loadSources)).toBe(0);
    expect(loadOf({ ...idle, loop: 0.1, host: 0.9 }, ["loop", "delay"])).toBe(0.1);
  });

  it("is smoothed with a half-life of five seconds", () => {
    expect(smoothed(0, 1, 5_000)).toBe(0.5);
    expect(smoothed(1, 0, 10_000)).toBe(0.25);
    const inSteps = smoothed(smoothed(0, 1, 1_000), 1, 4_000);
    expect(inSteps).toBeCloseTo(smoothed(0, 1, 5_000), 10);
  });

  it("is high for a busy event loop, and low for an idle one", async () => {
    using meter = new LoadMeter();
    // On a loaded machine, one turn of the loop can take the whole time of a sample.
    let resting = meter.sample();
    const sampleAtRest = async () => {
      await sleep(300, signal);
      resting = meter.sample();
      return resting.loop;
    };
    await expect.poll(sampleAtRest, { timeout: 30_000 }).toBeLessThan(0.7);
    const endMs = performance.now() + 600;
    while (performance.now() < endMs) await new Promise(setImmediate);
    const working = meter.sample();
    expect(working.loop).toBeGreaterThan(0.8);
    expect(working.host).toBeGreaterThan(0);
    for (const { loop, host } of [resting, working]) expect(Math.max(loop, host)).toBeLessThanOrEqual(1);
  });

  it("includes the delay of a blocked event loop", async () => {
    using meter = new LoadMeter();
    await sleep(100, signal);
    const endMs = performance.now() + 600;
    while (performance.now() < endMs);
    await sleep(30, signal);
    expect(meter.sample().delayMs).toBeGreaterThan(100);
  });
});

it.each([
  ["an application that fills eight processors", 8, 1, 0.1, true],
  ["a hot shard on a host with eight processors and an ordinary application", 8, 0.5, 1, false],
  ["a hot shard on one processor", 1, 1, 0.7, false],
])("the cause of a full load is found for %s", (_what, count, host, tracker, isApplication) => {
  const sample = { loop: 0, host, delayMs: 0, processors: { own: 0, host: count, quota: Number.POSITIVE_INFINITY } };
  for (const before of [false, true])
    expect(isApplicationCause(1, applicationLoadOf(sample, { tracker, services: [] }, ["host", "quota"]), before)).toBe(
      isApplication,
    );
});

describe("the application's load (P15)", () => {
  const coordinator = { group: "/system.slice/baton-coordinator.service", processors: 0.8 };
  const nats = { group: "/system.slice/baton-nats.service", processors: 0.6 };
  const baton = { tracker: 0.2, services: [coordinator, nats] };
  const full = { ...idle, host: 1, processors: { own: 0.2, host: 2, quota: Number.POSITIVE_INFINITY } };
  const limited = (quotaGroup: string) => ({
    ...idle,
    host: 0.25,
    quota: 1,
    quotaGroup,
    processors: { own: 0.2, host: 8, quota: 2 },
  });

  it("leaves out the agent, its tracker, and the coordinator and NATS server of a control host", () => {
    expect(applicationLoadOf(full, baton, loadSources)).toBeCloseTo(0.1);
  });

  it("leaves out of a quota only the services that share it", () => {
    expect(applicationLoadOf(limited("/system.slice"), baton, loadSources)).toBeCloseTo(0.1);
    expect(applicationLoadOf(limited("/system.slice/baton"), baton, loadSources)).toBeCloseTo(0.8);
  });

  it("is that of the fuller one of host and quota, among the configured measurements", () => {
    const crowded = { ...limited("/"), host: 0.9 };
    expect(applicationLoadOf(crowded, baton, loadSources)).toBeCloseTo(0.1);
    expect(applicationLoadOf({ ...crowded, quota: 0.89 }, baton, loadSources)).toBeCloseTo(0.675);
    expect(applicationLoadOf(crowded, baton, ["host"])).toBeCloseTo(0.675);
    expect(applicationLoadOf(crowded, baton, ["loop", "delay"])).toBe(0);
  });
});

it.each([
  ["a steady load", Array(10).fill(0.55), 0.55],
  ["a busy start", [...Array(8).fill(1), 0.1, 0.1], 0.1],
  ["a burst", [...Array(9).fill(0), 1], 0.17],
])("the first load of a member is known after ten seconds of %s (P6)", (_what, samples, load) => {
  const average = new LoadAverage(lanConfig);
  for (const sample of samples) {
    expect(average.isKnown).toBe(false);
    average.add(sample, 1_000);
  }
  expect([average.isKnown, average.load]).toEqual([true, expect.closeTo(load)]);
});
