/** Questions about the devices that a node has reported. */
import { familyOf, type IpAddress, networkOf } from "../flow/address.ts";
import type { Device } from "./status.ts";

/** The devices that have the address, or another one of its network. */
export function devicesInNetworkOf(address: IpAddress, devices: readonly Device[]): readonly Device[] {
  return devices.filter(({ addresses }) =>
    addresses.some(
      ({ address: own, prefixLength }) =>
        familyOf(own) === familyOf(address) && networkOf(own, prefixLength) === networkOf(address, prefixLength),
    ),
  );
}
