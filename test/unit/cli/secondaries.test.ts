/** What `baton doctor` says about the secondary addresses of an instance. */
import { expect, it } from "vitest";
import { judgeSecondaries } from "../../../services/cli/doctor/secondaries.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";

const [primary, secondary, moved] = ["10.0.1.11", "10.0.1.21", "10.0.1.100"] as [IpAddress, IpAddress, IpAddress];

function judge(privateAddresses: IpAddress[], present: IpAddress[], hasProvider: boolean) {
  const devices = new Map([["eth0", [...present, moved]]]);
  return judgeSecondaries({ privateAddresses, devices, moving: [moved], hasProvider: () => hasProvider });
}

it("names a secondary address that the agent does not list", () => {
  const found = `eth0 has ${secondary}, which privateAddresses does not list`;
  expect(judge([primary], [primary, secondary], true)).toMatchObject([{ state: "limited", found }]);
  expect(judge([primary], [primary, secondary], false)).toMatchObject([{ state: "ok", found }]);
});

it("misses a secondary address only behind a provider", () => {
  expect(judge([primary], [primary], true)).toMatchObject([
    { state: "limited", next: expect.stringContaining("assign") },
  ]);
  expect(judge([primary], [primary], false)).toEqual([]);
});

it("is content with a listed secondary address", () => {
  expect(judge([secondary], [primary, secondary], true)).toMatchObject([{ state: "ok", found: secondary }]);
});
