/** Puts the addresses that this host announces on their devices, and takes the others away. */

import { addressFamilies, familyOf, parsePrefix } from "../../core/flow/address.ts";
import {
  copiesDevice,
  type HostedAddress,
  localTable,
  routedDevice,
} from "../../host/dataplane/agent/on-host-routing.ts";
import { ensureAddressDevice } from "../../host/kernel/devices/address-device.ts";
import { deleteDevice, listDevices, type NetworkDevice } from "../../host/kernel/devices/device.ts";
import { addServedAddress, deleteAddress } from "../../host/kernel/devices/device-address.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import { listRoutes } from "../../host/kernel/routing/route.ts";
import { keepSourceRoutes } from "../../host/kernel/routing/source-routes.ts";

/** Call it after the routes were added, by which {@link removeHosted} finds the addresses again. */
export function addHosted(socket: NetlinkSocket, hosted: readonly HostedAddress[]): void {
  if (hosted.length === 0) return;
  if (hosted.some(({ device }) => device === routedDevice)) ensureAddressDevice(socket, routedDevice);
  for (const { address, device } of absentFrom(listDevices(socket), hosted)) addServedAddress(socket, device, address);
  renewHosted(socket, hosted);
}

export function missingHosted(devices: readonly NetworkDevice[], hosted: readonly HostedAddress[]): string[] {
  const lacksDevice =
    hosted.some(({ address }) => familyOf(address) === 4) && !devices.some(({ name }) => name === copiesDevice);
  return [
    ...(lacksDevice ? [`interface ${copiesDevice}`] : []),
    ...absentFrom(devices, hosted).map(({ address, device }) => `address ${address} of interface ${device}`),
  ];
}

/** Call it when the host's routing has changed, and every few seconds. */
export function renewHosted(socket: NetlinkSocket, hosted: readonly HostedAddress[]): void {
  if (hosted.length > 0) keepSourceRoutes(socket, copiesDevice, addressesOf(hosted));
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
  keepSourceRoutes(socket, copiesDevice, addressesOf(hosted));
}

function addressesOf(hosted: readonly HostedAddress[]): HostedAddress["address"][] {
  return hosted.map(({ address }) => address);
}

function absentFrom(devices: readonly NetworkDevice[], hosted: readonly HostedAddress[]): Required<HostedAddress>[] {
  const present = new Set(
    devices.flatMap(({ name, addresses }) => addresses.map(({ address }) => `${name} ${address}`)),
  );
  return hosted.flatMap(({ address, device }) =>
    device === undefined || present.has(`${device} ${address}`) ? [] : { address, device },
  );
}
