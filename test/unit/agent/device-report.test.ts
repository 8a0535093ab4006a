import { describe, expect, test } from "vitest";
import { DeviceReport } from "../../../src/agent/device-report.ts";
import { addressesPerDeviceMax } from "../../../src/cluster/rpc/limits.ts";
import type { Device } from "../../../src/core/node/status.ts";
import { ip } from "../host/dataplane/agent-states.ts";

const own = ip("10.77.0.11");
const device = (name: string, ...addresses: readonly string[]): Device => ({
  name,
  linkAddress: "02:00:00:00:00:01",
  mtu: 1500,
  addresses: addresses.map((address) => ({ address: ip(address), prefixLength: 24 })),
});

describe("an agent's report of its devices", () => {
  test("has a change for as long as the hello is outdated, but not for a new container", () => {
    let devices = [device("eth0", own)];
    const report = new DeviceReport(() => devices, { privateAddresses: [own] });
    report.forHello();
    devices = [device("eth0", own), device("veth1", "fe80::1")];
    expect([report.check(), report.changed]).toEqual([false, undefined]);
    devices = [device("eth0"), device("br0", own)];
    expect([report.check(), report.check(), report.changed]).toEqual([true, false, [device("br0", own)]]);
    report.forHello();
    expect([report.check(), report.changed]).toEqual([true, undefined]);
  });

  test("keeps the private address of a device that has more addresses than a coordinator accepts", () => {
    const many = Array.from({ length: 300 }, (_, index) => `10.96.${index >> 8}.${index & 0xff}`);
    const [reported] = new DeviceReport(() => [device("eth0", ...many, own)], { privateAddresses: [own] }).forHello();
    expect(reported?.addresses).toHaveLength(addressesPerDeviceMax);
    expect(reported?.addresses[0]?.address).toBe(own);
  });
});
