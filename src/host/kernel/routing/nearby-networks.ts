/** Reads the networks that the main routing table reaches in another way than its default route. */
import { addressFamilies, isLinkScoped, type Prefix } from "../../../core/flow/address.ts";
import type { NetlinkSocket } from "../netlink/netlink.ts";
import { type MainRoute, mainRoutes } from "./egress-route.ts";

/** For each family. A cluster of pods has one route for each machine, and one for each pod of this machine. */
const routesMax = 2_048;

export interface NearbyRoute {
  readonly destination: Prefix;
  /** Index of the device, if the route has no next hop. */
  readonly onDevice: number | undefined;
}

/** `complete` is false if the table has more than {@link routesMax} routes. */
export function readNearbyRoutes(socket: NetlinkSocket): { routes: NearbyRoute[]; complete: boolean } {
  const tables = addressFamilies.map((family) => firstRoutes(mainRoutes(socket, family)));
  return { routes: tables.flatMap(nearbyAmong), complete: tables.every(({ length }) => length <= routesMax) };
}

function firstRoutes(routes: Iterable<MainRoute>): MainRoute[] {
  const first: MainRoute[] = [];
  for (const route of routes) if (first.push(route) > routesMax) break;
  return first;
}

function nearbyAmong(routes: readonly MainRoute[]): NearbyRoute[] {
  const defaults = routes.flatMap(({ destination, hops }) => (destination === undefined ? hops : []));
  const gateways = new Set(defaults.flatMap(({ gateway }) => gateway ?? []));
  return routes.flatMap(({ destination, hops }) => {
    if (destination === undefined || isLinkScoped(destination.address)) return [];
    if (hops.some(({ gateway }) => gateway !== undefined && gateways.has(gateway))) return [];
    const [first] = hops;
    return [{ destination, onDevice: first?.gateway === undefined ? first?.device : undefined }];
  });
}
