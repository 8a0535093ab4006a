/** Puts the addresses that this host announces on their devices, and takes the others away. */

import { addressFamilies, familyOf, parsePrefix } from "../../core/flow/address.ts";
import {
  copiesDevice,
  type HostedAddress,
  localTable,
  routedDevice,
} from "../../host/dataplane/agent/on-host-routing.ts";
import { emptyBridge, keepCopies } from "../../host/kernel/devices/address-copies.ts";
import { deleteDevice, listDevices, type NetworkDevice } from "../../host/kernel/devices/device.ts";
import { addServedAddress, deleteAddress } from "../../host/kernel/devices/device-address.ts";
import { ensureTunnel } from "../../host/kernel/devices/tunnel.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import { listRoutes } from "../../host/kernel/routing/route.ts";

/** Call it after the routes were added, by which {@link removeHosted} finds the addresses again. */
export function addHosted(socket: NetlinkSocket, hosted: readonly HostedAddress[]): void {
  if (hosted.length === 0) return;
  keepCopies(socket, copiesDevice, addressesOf(hosted));
  if (hosted.some(({ device }) => device === routedDevice)) ensureTunnel(socket, { name: routedDevice }, emptyBridge);
  const devices = listDevices(socket);
  for (const { address, device } of hosted)
    if (device !== undefined && !has(devices, device, address)) addServedAddress(socket, device, address);
}

export function missingHosted(devices: readonly NetworkDevice[], hosted: readonly HostedAddress[]): string[] {
  return hosted.flatMap(({ address, device }) =>
    [...(familyOf(address) === 4 ? [copiesDevice] : []), ...(device === undefined ? [] : [device])]
      .filter((name) => !has(devices, name, address))
      .map((name) => `address ${address} of device ${name}`),
  );
}

/** Call it before the routes are removed. */
export function removeHosted(socket: NetlinkSocket, hosted: readonly HostedAddress[]): void {
  const routes = addressFamilies.flatMap((family) => listRoutes(socket, localTable, family));
  const known = new Set(routes.map(({ destination }) => parsePrefix(destination)?.address));
  const wanted = new Map(hosted.map(({ address, device }) => [address, device]));
  for (const { name, addresses } of listDevices(socket))
    for (const { address, prefixLength } of name === copiesDevice ? [] : addresses)
      if (known.has(address) && wanted.get(address) !== name) deleteAddress(socket, name, address, prefixLength);
  if (!hosted.some(({ device }) => device === routedDevice)) deleteDevice(socket, routedDevice);
  keepCopies(socket, copiesDevice, addressesOf(hosted));
}

function addressesOf(hosted: readonly HostedAddress[]): HostedAddress["address"][] {
  return hosted.map(({ address }) => address);
}

function has(devices: readonly NetworkDevice[], name: string, address: string): boolean {
  return devices.some((device) => device.name === name && device.addresses.some((each) => each.address === address));
}
