/**
 * Measures the silence that a switch causes in the traffic of flows, from samples of the kernel's idle times (SPEC
 * R10).
 */
import { describe, expect, test } from "vitest";
import { SilenceMeter } from "../../../../src/core/flow/silence.ts";

const sampleMs = 10;
const armedMs = 300;
const switchedMs = 340;
const endMs = 2_000;

/**
 * Takes the arrival times of each flow's packets in milliseconds, and passes samples of the idle times to a meter every
 * 10 ms.
 */
function measure(flows: readonly (readonly number[])[]): SilenceMeter {
  const meter = new SilenceMeter();
  for (let now = 0; now <= endMs; now += sampleMs) {
    if (now === armedMs) meter.arm(now);
    if (now === switchedMs) meter.switched(now);
    const samples = flows.flatMap((arrivals, flow) => {
      const last = arrivals.filter((at) => at <= now).at(-1);
      return last === undefined ? [] : [{ flow: BigInt(flow), idleMs: now - last }];
    });
    meter.note(samples, now);
  }
  return meter;
}

function every(ms: number, from = 0, to = endMs): number[] {
  return Array.from({ length: Math.floor((to - from) / ms) + 1 }, (_, i) => from + i * ms);
}

describe("the silence caused by a switch", () => {
  test("is 0 if all flows keep their usual pauses, short or long", () => {
    expect(measure([every(20), every(200)]).longestMs).toBe(0);
  });

  test("is the time by which a silence exceeds the flow's usual pauses", () => {
    const flow = [...every(20, 0, 320), ...every(20, 400)];
    expect(measure([every(20), flow]).longestMs).toBe(80 - sampleMs - 10);
  });

  test("is the time since the last packet if a flow has stalled", () => {
    const meter = measure([every(20, 0, 320)]);
    expect(meter.longestMs).toBe(endMs - 320 - 10);
    expect(meter.complete).toBe(false);
  });

  test("does not include a pause that begins after the switch has settled", () => {
    expect(measure([every(20, 0, 600)]).longestMs).toBe(0);
  });

  test("is unknown for flows that were idle before, or of which too few packets were seen", () => {
    expect(measure([[0], every(900, 100), []]).longestMs).toBeUndefined();
    expect(measure([]).longestMs).toBeUndefined();
  });

  test("does not include flows that began during the switch", () => {
    expect(measure([every(20, 330, 360)]).longestMs).toBeUndefined();
  });
});

test("a measurement is complete once each flow has had a packet after the switch", () => {
  expect([340, 360].map((lastMs) => measure([every(20), every(20, 0, lastMs)]).complete)).toEqual([false, true]);
});

test("a silence counts if it begins up to 100 ms after the switch, or ends between arming and the switch", () => {
  expect(measure([every(20, 0, 440)]).longestMs).toBe(endMs - 440 - 10);
  expect(measure([[...every(10, 0, 290), ...every(10, 310)]]).longestMs).toBe(10);
});

test("a flow that begins after arming is not measured, however busy it is", () => {
  expect(measure([every(20, 310)]).longestMs).toBeUndefined();
});

test.each([
  ["is measured after three further packets", [100, 200, 300, 400], 1_400, 0],
  ["is not measured after a pause of over a second", [100, 200, 300, 400], 1_401, undefined],
  ["gets no packet counted for one tick of the kernel's clock", [100, 200, 300, 304], 400, undefined],
])("a flow %s", (_, arrivals, atMs, longestMs) => {
  const meter = new SilenceMeter();
  for (const ms of arrivals) meter.note([{ flow: 1n, idleMs: 0 }], ms);
  meter.switched(atMs);
  meter.arm(9_000);
  expect(meter.longestMs).toBe(longestMs);
});
