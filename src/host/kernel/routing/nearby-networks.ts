/** Reads the networks that the main routing table reaches in another way than its default route. */
import { addressFamilies, isLinkScoped, type Prefix } from "../../../core/flow/address.ts";
import type { NetlinkSocket } from "../netlink/netlink.ts";
import { type MainRoute, mainRoutes } from "./egress-route.ts";

/**
 * For each family. A cluster of pods has one route for each machine, and one for each pod of this machine. With more routes, a
 * source's packets take their usual route even to a backend behind the default router.
 */
const routesMax = 2_048;

export interface NearbyRoute {
  readonly destination: Prefix;
  /** Index of the device, if the route has no next hop. */
  readonly onDevice: number | undefined;
}

/** `complete` is false if the table has more than {@link routesMax} routes. `uplinks`: the default routes' devices. */
export function readNearbyRoutes(socket: NetlinkSocket): {
  routes: NearbyRoute[];
  uplinks: number[];
  complete: boolean;
} {
  const tables = addressFamilies.map((family) => firstRoutes(mainRoutes(socket, family)));
  const uplinks = defaultHopsOf(tables.flat()).flatMap(({ device }) => device ?? []);
  return { routes: tables.flatMap(nearbyAmong), uplinks, complete: tables.every(({ length }) => length <= routesMax) };
}

function firstRoutes(routes: Iterable<MainRoute>): MainRoute[] {
  const first: MainRoute[] = [];
  for (const route of routes) if (first.push(route) > routesMax) break;
  return first;
}

function defaultHopsOf(routes: readonly MainRoute[]): MainRoute["hops"] {
  return routes.flatMap(({ destination, hops }) => (destination === undefined ? hops : []));
}

function nearbyAmong(routes: readonly MainRoute[]): NearbyRoute[] {
  const gateways = new Set(defaultHopsOf(routes).flatMap(({ gateway }) => gateway ?? []));
  return routes.flatMap(({ destination, hops }) => {
    if (destination === undefined || isLinkScoped(destination.address)) return [];
    if (hops.some(({ gateway }) => gateway !== undefined && gateways.has(gateway))) return [];
    const [first] = hops;
    return [{ destination, onDevice: first?.gateway === undefined ? first?.device : undefined }];
  });
}
