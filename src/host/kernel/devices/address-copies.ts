/**
 * A host can send from an IPv4 address only if a device has it. So an address that the host must not attract gets a copy on a
 * device that stays down. The copy has no local route, so ARP and routing ignore it.
 */
import { familyOf, type IpAddress } from "../../../core/flow/address.ts";
import type { NetlinkSocket } from "../netlink/netlink.ts";
import { deleteLocalRoute } from "../routing/route.ts";
import { deleteDevice, listDevices, setDeviceUp } from "./device.ts";
import { deleteAddress, ensureHostAddress } from "./device-address.ts";
import { ensureTunnel, type TunnelType } from "./tunnel.ts";

/** A device that only has addresses. Not every kernel has the kind `dummy`. */
export const emptyBridge: TunnelType = { kind: "bridge", data: [], matches: () => true };

/** Without IPv4 addresses it removes the device. */
export function keepCopies(socket: NetlinkSocket, name: string, wanted: readonly IpAddress[]): void {
  const addresses = wanted.filter((address) => familyOf(address) === 4);
  const device = listDevices(socket).find((each) => each.name === name);
  if (addresses.length === 0) {
    if (device !== undefined) deleteDevice(socket, name);
    return;
  }
  if (device === undefined) ensureTunnel(socket, { name }, emptyBridge);
  if (device === undefined || device.up) setDeviceUp(socket, name, false);
  const present = (device?.addresses ?? []).map(({ address }) => address).filter((address) => familyOf(address) === 4);
  for (const address of present) if (!addresses.includes(address)) deleteAddress(socket, name, address);
  for (const address of addresses) {
    if (!present.includes(address)) ensureHostAddress(socket, name, address, "host");
    deleteLocalRoute(socket, address, name);
  }
}
