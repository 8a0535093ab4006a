import { describe, expect, it } from "vitest";
import { hostOf, isSameHost } from "../../../../src/core/inventory/host.ts";
import type { Device } from "../../../../src/core/node/status.ts";
import { ip } from "../../../support/fake-cluster.ts";

function device(linkAddress: string, ...addresses: readonly string[]): Device {
  const prefixed = addresses.map((address) => ({ address: ip(address), prefixLength: 24 }));
  return { name: "device", linkAddress, mtu: 1500, addresses: prefixed };
}

const loopback = device("00:00:00:00:00:00", "127.0.0.1", "::1");
const bridge = device("02:00:00:00:00:bb", "172.17.0.1");
const card = device("02:00:00:00:00:01", "10.0.0.1", "fe80::1");
const privateAddresses = [ip("10.0.0.1")];

describe("the host of a node (F6)", () => {
  const known = hostOf({ devices: [loopback, card, bridge], privateAddresses });

  it.each([
    ["a reboot", true, [card]],
    ["another address on the same card", true, [device(card.linkAddress, "10.0.0.2")]],
    ["a card that has no address yet", true, [device(card.linkAddress)]],
    [
      "a new link address of the device with the private address",
      true,
      [device("02:aa:00:00:00:01", "10.0.0.1"), bridge],
    ],
    ["a host without link addresses", true, [device("", "10.0.0.2")]],
    ["another card with the same address", false, [device("02:00:00:00:00:02", "10.0.0.1")]],
    ["another card and address, with a copy of the bridge", false, [device("02:00:00:00:00:02", "10.0.0.2"), bridge]],
  ])("is the same after %s: %s", (_what, isSame, devices) => {
    expect(isSameHost(known, { devices: [loopback, ...devices] })).toBe(isSame);
  });

  it("is known by the port of a bridge that has its private address, whatever link address the bridge gets", () => {
    const port = device(card.linkAddress);
    const bridged = hostOf({ devices: [port, device("02:aa:00:00:00:01", "10.0.0.1")], privateAddresses });
    expect(isSameHost(bridged, { devices: [port, device("02:aa:00:00:00:02", "10.0.0.1")] })).toBe(true);
  });

  it("is known by its other cards if its private address is on a device without a link address", () => {
    const tunnelled = hostOf({ devices: [device("", "10.0.0.1"), bridge], privateAddresses });
    expect(isSameHost(tunnelled, { devices: [bridge] })).toBe(true);
    expect(isSameHost(tunnelled, { devices: [card] })).toBe(false);
  });

  it("has its other addresses if it lacks the private ones, but neither loopback nor link-local ones", () => {
    expect(hostOf({ devices: [loopback, card], privateAddresses: [ip("10.0.0.9")] }).addresses).toEqual(["10.0.0.1"]);
  });
});
