/**
 * The lab's address plan. Scripts and tests rely on it, so the address of a host does not depend on the number of
 * hosts.
 *
 * Fabric: 10.77.0.0/24 and fd77::/64. The last group of an IPv6 address has the digits of the last part of the IPv4
 * address. Client network: 198.51.100.0/24 and 2001:db8:c::/64. Public addresses: 203.0.113.0/24 and 2001:db8:f::/64.
 * A pair with keepalived shares 10.0.1.0/24 and 2001:db8:1::/64 with its clients.
 */
import type { LabFamily } from "./options.ts";

export const fabricPrefixes = ["10.77.0.0/24", "fd77::/64"] as const;
export const publicPrefixes = ["203.0.113.0/24", "2001:db8:f::/64"] as const;

/** Source address of channel proofs. It is reserved for benchmarks (RFC 2544), and no host of the lab has it. */
export const probeSource = "198.18.0.1";

/** Public addresses that `up` maps to the first instances, in this order. */
export const firstPublicAddresses = [
  { ipv4: "203.0.113.10", ipv6: "2001:db8:f::10" },
  { ipv4: "203.0.113.11", ipv6: "2001:db8:f::11" },
] as const;

/** Addresses that baton moves within the fabric. */
export const lanNumbers = [
  { ipv4: "10.77.0.100", ipv6: "fd77::100" },
  { ipv4: "10.77.0.101", ipv6: "fd77::101" },
] as const satisfies readonly Numbered[];

/** The families that baton maps in each kind of lab. */
const mappedFamilies = { ipv4: ["ipv4"], dual: ["ipv4", "ipv6"], ipv6: ["ipv6"] } as const satisfies Record<
  LabFamily,
  unknown
>;

/** Those of the addresses that baton maps in such a lab. */
export function mappedAddresses(family: LabFamily, numbers: readonly Numbered[]): readonly string[] {
  return mappedFamilies[family].flatMap((key) => numbers.map((number) => number[key]));
}

const firstHost = { gateway: 1, instance: 11, nats: 21, tracker: 31, coordinator: 41, neighbour: 51 } as const;
export type FabricRole = keyof typeof firstHost;

/** Difference between the second and the first private address of an instance. */
const secondPrivateOffset = 100;

/**
 * Offset of the further gateways in the client network. The addresses directly after the first gateway belong to
 * clients.
 */
const laterGatewayOffset = 200;

export interface Numbered {
  readonly ipv4: string;
  readonly ipv6: string;
}

/** `index` starts at 0. Other hosts use the first of the returned addresses. */
export function fabricNumbers(role: FabricRole, index: number): readonly Numbered[] {
  const number = firstHost[role] + index;
  const numbers = role === "instance" ? [number, number + secondPrivateOffset] : [number];
  return numbers.map((last) => ({ ipv4: `10.77.0.${last}`, ipv6: `fd77::${last}` }));
}

export function clientNumber(index: number): Numbered {
  return clientSide(2 + index);
}

export function gatewayPublicNumber(index: number): Numbered {
  return clientSide(index === 0 ? 1 : laterGatewayOffset + 1 + index);
}

const firstOnSegment = { server: 11, client: 51 } as const;

/** A host on the network of a pair with keepalived. `index` starts at 0. */
export function segmentNumber(role: keyof typeof firstOnSegment, index: number): Numbered {
  const last = firstOnSegment[role] + index;
  return { ipv4: `10.0.1.${last}`, ipv6: `2001:db8:1::${last}` };
}

/** The address that keepalived moves. */
export const floatingNumber = { ipv4: "10.0.1.100", ipv6: "2001:db8:1::100" } as const satisfies Numbered;

function clientSide(last: number): Numbered {
  return { ipv4: `198.51.100.${last}`, ipv6: `2001:db8:c::${last}` };
}

/** Returns a locally administered link-layer address. Like that of a network card, it stays the same across reboots. */
export function linkAddressFor(ipv4: string): string {
  const octets = ipv4.split(".").map((part) => Number(part).toString(16).padStart(2, "0"));
  return ["02", "ba", ...octets].join(":");
}
