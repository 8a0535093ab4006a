/** Finds the prefixes of the fabric from one host's addresses and routes. Pure. */
import {
  familyOf,
  type IpAddress,
  isPrivateAddress,
  networkOf,
  outermostPrefixes,
  type Prefix,
  prefixContains,
  privateNetworks,
} from "../../../src/core/flow/address.ts";
import type { HostAddress, HostFacts } from "./host-facts.ts";

/** The limit of the coordinator's setting. */
export const fabricPrefixesMax = 64;

/** A host sees only some machines' parts of the pods' network. The whole has this length by default in most plugins. */
const siteLengths = { 4: 16, 6: 48 } as const;

/**
 * Behind gateways, a peer within the fabric is no client. So the fabric must then end where clients may begin.
 * @param own this host's addresses in the fabric
 */
export function findFabric(
  facts: HostFacts,
  own: readonly HostAddress[],
  publicPrefixes: readonly Prefix[],
): readonly Prefix[] {
  const hasGateways = publicPrefixes.length > 0;
  const pods = (facts.podNetworks ?? []).filter(({ address }) => isPrivateAddress(address)).map(toSite);
  const further = [...own.flatMap((each) => reachedBy(each, facts, hasGateways)), ...pods]
    .filter((prefix) => own.some(({ address }) => familyOf(address) === familyOf(prefix.address)))
    .filter((prefix) => !publicPrefixes.some((other) => overlap(prefix, other)));
  const networks = own.map(({ network }) => network);
  return outermostPrefixes([...networks, ...further]);
}

/** The networks beyond its own that an address reaches through its device. */
function reachedBy({ address, network, device }: HostAddress, facts: HostFacts, hasGateways: boolean): Prefix[] {
  const routed = (facts.routes ?? []).filter((route) => route.device === device).map((route) => route.destination);
  const isPrivate = (prefix: Prefix): boolean =>
    privateNetworks.some((range) => range.length <= prefix.length && prefixContains(range, prefix.address));
  const around = routed.filter((prefix) => prefixContains(prefix, address) && isPrivate(prefix));
  if (device !== facts.defaultDevice) {
    const all = routed.filter(isPrivate);
    return all.length < fabricPrefixesMax / 2 ? all : all.map(toSite);
  }
  if (hasGateways) return isSingleAddress(network) ? around : [];
  // The default route hides the other subnets, as in a VPC of AWS.
  const ranges = privateNetworks.filter((range) => prefixContains(range, address));
  return [...around, ...ranges.map((range) => (familyOf(address) === 4 ? range : toSite(network)))];
}

/** By the longest prefix. */
export function deviceTowards(
  { addresses, routes = [], defaultDevice }: HostFacts,
  peer: IpAddress,
): string | undefined {
  const [best] = [...addresses.map(({ device, network }) => ({ device, destination: network })), ...routes]
    .filter(({ destination }) => prefixContains(destination, peer))
    .sort((one, other) => other.destination.length - one.destination.length);
  return best?.device ?? defaultDevice;
}

export function isSingleAddress({ address, length }: Prefix): boolean {
  return length === (familyOf(address) === 4 ? 32 : 128);
}

function toSite(prefix: Prefix): Prefix {
  const length = Math.min(prefix.length, siteLengths[familyOf(prefix.address)]);
  return { address: networkOf(prefix.address, length), length };
}

export function overlap(one: Prefix, other: Prefix): boolean {
  return prefixContains(one, other.address) || prefixContains(other, one.address);
}
