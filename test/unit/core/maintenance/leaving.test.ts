import { expect, test } from "vitest";
import type { Use } from "../../../../src/core/api/use.ts";
import { type IpAddress, parseIpAddress } from "../../../../src/core/flow/address.ts";
import { obstaclesToRemoval } from "../../../../src/core/maintenance/removal.ts";
import { mayBeSwitchedOff } from "../../../../src/core/maintenance/verdict.ts";
import { overlookedAddresses } from "../../../../src/core/status/host-addresses.ts";

const address = parseIpAddress("10.0.1.100") as IpAddress;

test.each([
  ["holds", "draining", ["connected", "offline", "dead"]],
  ["relays", "draining", ["connected", "offline", "dead"]],
  ["arriving", "arming", ["connected", "offline", "dead"]],
  ["leaving", "switching", ["connected", "offline", "dead"]],
  ["leaving", "draining", ["connected", "offline"]],
  ["leaving", "finalizing", ["connected"]],
  ["floating", "draining", ["connected", "offline"]],
] as const)("the use %s, with a remap that is %s, keeps a host that is %j (W14)", (kind, phase, kept) => {
  const use: Use = { instance: "vm-b", address, kind, remap: "r1" };
  const hosts = ["connected", "offline", "dead"] as const;
  expect(hosts.filter((host) => obstaclesToRemoval([use], [{ id: "r1", phase }], host).length > 0)).toEqual(kept);
});

test.each([
  ["held", "unknown", ["before", "after"]],
  ["mapped", "unknown", ["before", "after"]],
  ["draining", "unknown", ["before", "after"]],
  ["standby", "unknown", []],
  ["not-held", "unknown", []],
  ["held", "known", ["after"]],
  ["mapped", "known", []],
] as const)(
  "an address that is %s here and %s to the coordinator stops a drain %j its moves (V12)",
  (state, to, when) => {
    const stops = (moment: "before" | "after"): boolean => {
      const overlooked = overlookedAddresses([{ address, state }], to === "known" ? [address] : [], moment);
      return mayBeSwitchedOff({ host: "vm-b", overlooked }).reasons.length > 0;
    };
    expect((["before", "after"] as const).filter(stops)).toEqual(when);
  },
);
