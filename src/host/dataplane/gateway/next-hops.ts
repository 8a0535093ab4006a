/**
 * Decides which addresses a gateway's fast path serves, and by which next hops. The fast path skips routing, so it serves
 * only addresses for which the result of routing is known in advance.
 */
import {
  type AddressFamily,
  familyOf,
  type IpAddress,
  type Prefix,
  parsePrefix,
  prefixesOf,
} from "../../../core/flow/address.ts";
import { probeSourceOf } from "../packets/probe-source.ts";
import { type AddressRange, addressCount, divide, overlap, rangeOf } from "./address-ranges.ts";
import type { GatewayNetwork } from "./gateway-ruleset.ts";

/** Routes of one family in the tables main and local. A host with more takes the normal path. */
export const routesMax = 512;
/** Next hops on each side. A packet may pass a rule for each, so the next hops with the fewest addresses are left out. */
const nextHopsMax = 8;

export interface HostRoute {
  readonly destination: Prefix;
  /** Undefined if the route does anything but send packets out of one device. */
  readonly exit: RouteExit | undefined;
}

export interface RouteExit {
  readonly deviceIndex: number;
  /** Next hops of equal weight; none if the destinations are on the link. */
  readonly routers: readonly IpAddress[];
  readonly mtu: number | undefined;
}

/** One of the gateway's two devices, in one family. */
export interface Side {
  readonly name: string;
  readonly index: number;
  /** Largest packet that the device receives. */
  readonly linkMtu: number;
  /** Largest packet that the host sends there. IPv6 has a setting of its own. */
  readonly mtu: number;
  /** Neighbours that have not answered ARP or neighbour discovery. Only the normal path sends ICMP errors for them. */
  readonly silent: readonly IpAddress[];
}

export interface HostRouting {
  readonly public: Side;
  readonly fabric: Side;
  /** The first route that contains an address applies to it. */
  readonly routes: readonly HostRoute[];
}

export interface NextHop {
  readonly destinations: readonly AddressRange[];
  readonly routers: readonly IpAddress[];
  readonly mtu: number;
}

/** The next hop with the most addresses comes first. */
export interface NextHops {
  readonly toClients: readonly NextHop[];
  readonly toInstances: readonly NextHop[];
}

/** Routing refuses these as sources, as destinations, or as both. */
const unroutable = ["0.0.0.0/8", "127.0.0.0/8", "224.0.0.0/3", "::/8", "fe80::/10", "ff00::/8"].flatMap(
  (text) => parsePrefix(text) ?? [],
);

/**
 * Packets also take the fast path only if they come from these addresses on their side. So they would pass every kind of
 * reverse-path filter.
 */
export function nextHopsOf(family: AddressFamily, routing: HostRouting, network: GatewayNetwork): NextHops {
  const ranges = (prefixes: readonly Prefix[]): AddressRange[] => prefixesOf(family, prefixes).map(rangeOf);
  const probe = probeSourceOf(family, network.probeSource);
  const special = [...unroutable, ...network.publicPrefixes, ...(probe === undefined ? [] : [hostPrefix(probe)])];
  const noClients = ranges([...special, ...network.fabric, ...routing.public.silent.map(hostPrefix)]);
  const fabric = ranges(network.fabric);
  return {
    toClients: nextHopsThrough(routing.public, routing.routes, noClients, (range) => [range]),
    toInstances: nextHopsThrough(routing.fabric, routing.routes, ranges(special), (range) =>
      fabric.flatMap((part) => overlap(range, part)),
    ),
  };
}

function nextHopsThrough(
  side: Side,
  routes: readonly HostRoute[],
  excluded: readonly AddressRange[],
  clip: (range: AddressRange) => readonly AddressRange[],
): readonly NextHop[] {
  const known = new Map<string, Omit<NextHop, "destinations">>();
  const hopOf = (exit: RouteExit | undefined): Omit<NextHop, "destinations"> | undefined => {
    if (exit?.deviceIndex !== side.index || exit.routers.some((router) => side.silent.includes(router)))
      return undefined;
    const hop = { routers: exit.routers, mtu: Math.min(exit.mtu ?? side.mtu, side.mtu) };
    const key = JSON.stringify(hop);
    if (!known.has(key)) known.set(key, hop);
    return known.get(key);
  };
  const divided = divide([
    ...excluded.map((range) => [range, undefined] as const),
    ...routes.flatMap(({ destination, exit }) =>
      clip(rangeOf(destination)).map((part) => [part, hopOf(exit)] as const),
    ),
  ]);
  return [...divided]
    .map(([hop, destinations]) => ({ ...hop, destinations }))
    .sort((left, right) => Number(addressCount(right.destinations) - addressCount(left.destinations)))
    .slice(0, nextHopsMax);
}

function hostPrefix(address: IpAddress): Prefix {
  return { address, length: familyOf(address) === 4 ? 32 : 128 };
}
