import { describe, expect, it } from "vitest";
import type { Driver } from "../../../src/coordinator/edges/driver.ts";
import { DriverCalls } from "../../../src/coordinator/edges/driver-calls.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

function setUp(answers: readonly object[] = []) {
  const clock = new SimulatedClock();
  const { signal } = new AbortController();
  const [beganMs, startedMs, lease] = [clock.monotonicMs(), [] as number[], { isValid: true }];
  const call = async (): Promise<object> => {
    const answer = answers[startedMs.push(clock.monotonicMs() - beganMs) - 1];
    await clock.sleep(1_000, signal);
    return answer ?? { refused: "no" };
  };
  const driver = { pollMs: 1, callsPerMinute: 4, call } as Driver;
  const calls = new DriverCalls({ drivers: new Map([["cloud", driver]]), clock, leads: () => lease.isValid, signal });
  const locate = (last: number) => calls.call("cloud", "locate", { address: `203.0.113.${last}` as IpAddress });
  return { clock, calls, startedMs, lease, locate };
}

describe("calls to a driver (X5)", () => {
  it("stay within its rate, and leave half of it to remaps", async () => {
    const { clock, calls, startedMs, locate } = setUp();
    await clock.finish("a call", locate(1));
    expect(calls.hasRoom("cloud")).toBe(true);
    await clock.finish("a call", locate(2));
    expect(calls.hasRoom("cloud")).toBe(false);
    const rest = Promise.all([3, 4, 5, 6].map(locate));
    await clock.advance(70_000);
    await rest;
    expect(startedMs).toEqual([0, 1_000, 2_000, 2_000, 60_000, 61_000]);
  });

  it("run one at a time for an address, and pause when the provider says so", async () => {
    const { clock, startedMs, locate } = setUp([{ retryAfterMs: 5_000 }]);
    await clock.finish("the calls", Promise.all([1, 1, 1].map(locate)));
    expect(startedMs).toEqual([0, 6_000, 7_000]);
  });

  it("don't start after the lease has expired", async () => {
    const { clock, startedMs, lease, locate } = setUp();
    const both = Promise.all([1, 1].map(locate));
    await clock.advance(500);
    lease.isValid = false;
    expect(await clock.finish("the calls", both)).toEqual([{ refused: "no" }, undefined]);
    expect(startedMs).toEqual([0]);
  });
});
