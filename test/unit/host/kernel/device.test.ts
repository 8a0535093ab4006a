import { expect, test } from "vitest";
import { deviceField, deviceHeader, listBareDevices } from "../../../../src/host/kernel/devices/device.ts";
import { concatBytes, type NetlinkMessage, textAttribute } from "../../../../src/host/kernel/netlink/attributes.ts";

/** As the kernel describes a device; Linux has `tunl0` and `gre0` as soon as the modules ipip and ip_gre are loaded. */
function described(index: number, name: string, linkAddress: readonly number[]): NetlinkMessage {
  const address = new Uint8Array(4 + linkAddress.length + (-linkAddress.length & 3));
  address.set([4 + linkAddress.length, 0, deviceField.address, 0, ...linkAddress]);
  const payload = concatBytes([deviceHeader(index), textAttribute(deviceField.name, name), address]);
  return { type: 16, flags: 0, sequence: 1, port: 0, payload };
}

test("a device whose link-layer address is not an Ethernet address has none", () => {
  const dump = () => [
    described(2, "eth0", [2, 0, 0, 0, 0, 1]),
    described(3, "tunl0", [0, 0, 0, 0]),
    described(
      4,
      "ib0",
      Array.from({ length: 20 }, (_, i) => i),
    ),
  ];
  expect(listBareDevices({ dump }).map(({ name, linkAddress }) => [name, linkAddress])).toEqual([
    ["eth0", "02:00:00:00:00:01"],
    ["tunl0", ""],
    ["ib0", ""],
  ]);
});
