import { expect, it } from "vitest";
import {
  type AddressedDevice,
  clientDevices,
  segmentDevice,
} from "../../../../src/host/dataplane/agent/client-devices.ts";
import { ip } from "../../cluster/rpc/remap-samples.ts";

function device(name: string, kind: string, ...cidrs: string[]): AddressedDevice {
  const parts = cidrs.map((cidr) => cidr.split("/"));
  return {
    name,
    kind,
    up: true,
    addresses: parts.map(([own = "", length]) => ({ address: ip(own), prefixLength: Number(length) })),
  };
}

const devices = [
  device("lo", "", "127.0.0.1/8"),
  device("public", "", "198.51.100.2/24"),
  device("private", "", "10.0.0.2/24", "198.51.100.9/32"),
  device("unnumbered", "", "fe80::1/64"),
  device("pod", "veth", "fe80::2/64"),
  { ...device("down", "", "192.0.2.2/24"), up: false },
];

it("clients may arrive at every device with an address, except those of guests (X11)", () => {
  expect(clientDevices(devices)).toEqual(["public", "private", "unnumbered"]);
});

it.each([
  ["198.51.100.9", "public"],
  ["10.0.0.9", "private"],
  ["192.0.2.9", "private"],
])("the address %s belongs on the device %s", (address, name) => {
  expect(segmentDevice(devices, ip(address), ip("10.0.0.2"))?.name).toBe(name);
});
