/** Source address of the packets that test a path: proofs and echo requests. */
import {
  type AddressFamily,
  familyOf,
  type IpAddress,
  ipAddressFromBytes,
  ipAddressToBytes,
} from "../../../core/flow/address.ts";

/** Within the prefix for documentation (RFC 3849), as the default IPv4 address is (RFC 5737): no host has it. */
const ipv6Head = [0x20, 0x01, 0x0d, 0xb8, 0xba, 0x70, 0, 0, 0, 0, 0, 0] as const;

/**
 * The configured address if it is of that family. For IPv6 in a cluster with an IPv4 address, an IPv6
 * address that contains it. Undefined for IPv4 in a cluster with an IPv6 address.
 */
export function probeSourceOf(family: AddressFamily, configured: IpAddress): IpAddress | undefined {
  if (family === familyOf(configured)) return configured;
  if (family === 4) return undefined;
  return ipAddressFromBytes(Uint8Array.from([...ipv6Head, ...ipAddressToBytes(configured).subarray(12)]));
}

export function probeSourceFor(peer: IpAddress, configured: IpAddress): IpAddress | undefined {
  return probeSourceOf(familyOf(peer), configured);
}
