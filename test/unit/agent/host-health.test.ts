import { describe, expect, test } from "vitest";
import { HostHealth } from "../../../src/agent/host-health.ts";
import { parseDefaultHops } from "../../../src/host/kernel/routing/default-route.ts";
import { ip, prefix } from "../host/dataplane/gateway-states.ts";

const devices = [
  { name: "eth0", linkAddress: "", mtu: 1500, addresses: [{ address: ip("10.77.0.11"), prefixLength: 24 }] },
];
const fabric = [prefix("10.77.0.0/24")];

function health(bus: { trouble: string | undefined }, ...privateAddresses: string[]): HostHealth {
  return new HostHealth({
    privateAddresses: privateAddresses.map(ip),
    devices: () => devices,
    defaultHops: () => [ip("10.77.0.1")],
    untrackedPorts: () => [],
    publishingTrouble: () => bus.trouble,
  });
}

describe("an agent's health", () => {
  test("covers the connection to NATS, without which the trackers miss its connections (B6)", () => {
    const bus: { trouble: string | undefined } = { trouble: "no connection to NATS at 10.77.0.21:4222: refused" };
    const watched = health(bus, "10.77.0.11");
    expect(watched.check({ fabric, addresses: [] })).toBe(true);
    expect(watched.report).toMatchObject({ flowsUnpublished: true, defaultHops: ["10.77.0.1"] });
    expect(watched.report.troubles).toEqual([expect.stringContaining("no connection to NATS at 10.77.0.21:4222")]);
    expect(watched.check({ fabric, addresses: [] })).toBe(false);
    expect(watched.report.troubleCauses).toEqual(["flows-unpublished"]);
    bus.trouble = undefined;
    expect(watched.check({ fabric, addresses: [] })).toBe(true);
    expect(watched.report).toMatchObject({ flowsUnpublished: false, troubles: [] });
  });

  test("names private addresses that no device has, as in a copied configuration", () => {
    const watched = health({ trouble: undefined }, "10.77.0.12");
    watched.check({ fabric: [], addresses: [] });
    expect(watched.report.troubles).toEqual([expect.stringContaining("no interface of this host has 10.77.0.12")]);
  });

  test("names a fabric that does not contain its private addresses", () => {
    const watched = health({ trouble: undefined }, "10.77.0.11");
    watched.check({ fabric: [prefix("10.78.0.0/24")], addresses: [] });
    expect(watched.report.troubles).toEqual([expect.stringContaining("the fabric 10.78.0.0/24 does not contain")]);
  });
});

test("the next hops of the default routes are read from the kernel's table", () => {
  const text = [
    "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT",
    "eth0\t00000000\t01004D0A\t0003\t0\t0\t0\t00000000\t0\t0\t0",
    "eth0\t00004D0A\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0",
  ].join("\n");
  expect(parseDefaultHops(text)).toEqual(["10.77.0.1"]);
});
