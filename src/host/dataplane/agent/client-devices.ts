/** At which devices the clients of an address on the host arrive. They need not use the device of the private address. */
import { familyOf, type IpAddress, isLinkScoped, networkOf } from "../../../core/flow/address.ts";

export interface AddressedDevice {
  readonly name: string;
  readonly kind: string;
  readonly up: boolean;
  readonly addresses: readonly { readonly address: IpAddress; readonly prefixLength: number }[];
}

/** The host's ends of containers and virtual machines. They come and go, and have only link-local addresses. */
const guestKinds: readonly string[] = ["veth", "tun", "netkit"];

/** Every device at which a client may arrive. An uplink with unnumbered BGP has only a link-local address. */
export function clientDevices(devices: readonly AddressedDevice[]): string[] {
  return devices
    .filter(({ name, up }) => up && name !== "lo")
    .filter(({ kind, addresses }) => addresses.some((own) => !isLinkScoped(own.address) || !guestKinds.includes(kind)))
    .map(({ name }) => name);
}

/** The device whose network contains the address. That of `hostAddress` wins a tie, and is the default. */
export function segmentDevice<T extends AddressedDevice>(
  devices: readonly T[],
  address: IpAddress,
  hostAddress: IpAddress,
): T | undefined {
  const usable = devices.filter(({ name, up }) => up && name !== "lo");
  const usual = usable.filter(({ addresses }) => addresses.some((own) => own.address === hostAddress));
  // The addresses that baton adds have no neighbours, and a device may have a thousand of them.
  const hostLength = familyOf(address) === 4 ? 32 : 128;
  const isNeighbour = ({ address: own, prefixLength }: T["addresses"][number]): boolean =>
    prefixLength < hostLength &&
    own !== address &&
    familyOf(own) === familyOf(address) &&
    networkOf(own, prefixLength) === networkOf(address, prefixLength);
  return [...usual, ...usable].find(({ addresses }) => addresses.some(isNeighbour)) ?? usual[0];
}
