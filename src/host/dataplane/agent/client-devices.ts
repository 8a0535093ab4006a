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
  const isNeighbour = ({ address: own, prefixLength }: T["addresses"][number]): boolean =>
    own !== address &&
    familyOf(own) === familyOf(address) &&
    networkOf(own, prefixLength) === networkOf(address, prefixLength);
  return [...usual, ...usable].find(({ addresses }) => withNeighbours(addresses).some(isNeighbour)) ?? usual[0];
}

type Addresses = AddressedDevice["addresses"];

/** The addresses that baton adds have no neighbours. A device may have a thousand of them, and each asks for its segment. */
const filtered = new WeakMap<Addresses, Addresses>();

function withNeighbours(all: Addresses): Addresses {
  const some =
    filtered.get(all) ?? all.filter(({ address, prefixLength }) => prefixLength < (familyOf(address) === 4 ? 32 : 128));
  filtered.set(all, some);
  return some;
}
