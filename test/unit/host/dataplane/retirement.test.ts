import { expect, test } from "vitest";
import {
  dueToGo,
  quietMs,
  type RetirementWatches,
  retirementMaxMs,
  watchRetiring,
} from "../../../../src/host/dataplane/gateway/retirement.ts";
import { ip } from "./gateway-states.ts";

const address = ip("10.77.0.11");

/**
 * Reads a counter every 100 ms that has the given number of packets at each time, and returns when its address is first
 * due for removal.
 */
function dueAfter(packetsAt: (ms: number) => number, untilMs: number): number | undefined {
  let watches: RetirementWatches = new Map();
  for (let ms = 0; ms <= untilMs; ms += 100) {
    watches = watchRetiring(watches, new Map([[address, BigInt(packetsAt(ms))]]), 5_000_000 + ms);
    if (dueToGo(watches, 5_000_000 + ms).includes(address)) return ms;
  }
  return undefined;
}

test("an unused translation is removed after a second", () => {
  expect(dueAfter(() => 17, 5_000)).toBe(quietMs);
});

test("a used translation is removed a second after its last packet", () => {
  expect(dueAfter((ms) => Math.min(ms, 2_500), 9_000)).toBe(2_500 + quietMs);
});

test("a translation that is always in use is removed after ten seconds", () => {
  expect(dueAfter((ms) => ms, 20_000)).toBe(retirementMaxMs);
});

test("a counter that was reset counts as use", () => {
  expect(dueAfter((ms) => (ms < 900 ? 17 : 0), 5_000)).toBe(900 + quietMs);
});

test("an address without a counter is no longer watched", () => {
  const watches = watchRetiring(new Map(), new Map([[address, 1n]]), 0);
  expect(watchRetiring(watches, new Map(), 100).size).toBe(0);
});
