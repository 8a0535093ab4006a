/** Questions about the devices that a node has reported. */
import { familyOf, type IpAddress, isLinkScoped, networkOf } from "../flow/address.ts";
import type { Device } from "./status.ts";

/** The networks that a host shares with others, such as "10.0.1.0/24". */
export function networksOf(devices: readonly Device[]): readonly string[] {
  const networks = devices
    .flatMap(({ name, addresses }) => (name === "lo" ? [] : addresses))
    .filter(
      ({ address, prefixLength }) => prefixLength < (familyOf(address) === 4 ? 32 : 128) && !isLinkScoped(address),
    )
    .map(({ address, prefixLength }) => `${networkOf(address, prefixLength)}/${prefixLength}`);
  return [...new Set(networks)];
}

/** The devices that have the address, or another one of its network. */
export function devicesInNetworkOf(address: IpAddress, devices: readonly Device[]): readonly Device[] {
  return devices.filter(({ addresses }) =>
    addresses.some(
      ({ address: own, prefixLength }) =>
        familyOf(own) === familyOf(address) && networkOf(own, prefixLength) === networkOf(address, prefixLength),
    ),
  );
}
