import { expect, it } from "vitest";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { ReportSources } from "../../../src/floating/report-sources.ts";

const first = "10.0.1.100" as IpAddress;
const second = "10.0.1.101" as IpAddress;

it("names this host only four times in ten minutes to a peer without rules, and at once after an answer (Z18)", () => {
  const sources = new ReportSources();
  const times = Array.from({ length: 1_200 }, (_, round) => 500 * round);
  expect(times.filter((nowMs) => sources.update([first, second], new Set(), nowMs))).toEqual([
    0, 2_000, 18_000, 146_000,
  ]);
  expect(sources.update([first, second], new Set([first]), 600_000)).toBe(second);
  expect([first, second].map((address) => sources.isAnonymous(address))).toEqual([false, true]);
});
