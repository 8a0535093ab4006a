/** Reads the routes by which a host forwards packets, for a gateway's fast path. */

import type { AddressFamily, IpAddress, Prefix } from "../../../core/flow/address.ts";
import { type HostRoute, type RouteExit, routesMax } from "../../dataplane/gateway/next-hops.ts";
import { KernelError } from "../kernel-error.ts";
import { type DumpedRoute, tableRoutes } from "./egress-route.ts";
import { openRouteSocket, routeTables } from "./rtnetlink.ts";

/** Offsets in struct rtmsg. */
const offsetOf = { sourceLength: 2, typeOfService: 3, kind: 7, flags: 8 } as const;
const unicast = 1;
/** RTM_F_CLONED: what the kernel has learnt about one destination. */
const clonedFlag = 0x200;
/** RTNH_F_DEAD and RTNH_F_LINKDOWN */
const downFlags = 0x11;
/** RTA_VIA, a next hop of the other family, and RTA_ENCAP. */
const specialFields = [18, 22];
/** RTA_PREF, which decides between IPv6 routes of the same metric. */
const preferenceField = 20;

const everything: Readonly<Record<AddressFamily, Prefix>> = {
  4: { address: "0.0.0.0" as IpAddress, length: 0 },
  6: { address: "::" as IpAddress, length: 0 },
};

/**
 * The routes of the tables local and main, in the order in which they apply; undefined if there are more than
 * {@link routesMax}.
 * @throws KernelError
 */
export function readForwardingRoutes(family: AddressFamily): readonly HostRoute[] | undefined {
  const local = readTable(family, routeTables.local);
  const main = readTable(family, routeTables.main);
  if (local.length + main.length > routesMax) return undefined;
  const destinationOf = ({ route }: DumpedRoute): Prefix => route.destination ?? everything[family];
  main.sort((a, b) => destinationOf(b).length - destinationOf(a).length || a.route.metric - b.route.metric);
  const alike = Map.groupBy(main, (each) => JSON.stringify(destinationOf(each)));
  return [
    ...local.map((each) => ({ destination: destinationOf(each), exit: undefined })),
    ...[...alike.values()].flatMap((routes) =>
      routes.slice(0, 1).map((best) => ({
        destination: destinationOf(best),
        exit: routes.some((other) => competes(other, best)) ? undefined : exitOf(best),
      })),
    ),
  ];
}

/** Stops after {@link routesMax} and closes the socket, because reading the rest of a full BGP table takes seconds. */
function readTable(family: AddressFamily, table: number): DumpedRoute[] {
  using socket = openRouteSocket();
  const dump = tableRoutes(socket, family, table);
  const routes: DumpedRoute[] = [];
  try {
    for (let step = dump.next(); step.done !== true && routes.length <= routesMax; step = dump.next())
      if ((step.value.header.getUint32(offsetOf.flags, true) & clonedFlag) === 0) routes.push(step.value);
  } catch (error) {
    // The kernel creates a table with its first route.
    if (!(error instanceof KernelError && error.errno === "ENOENT")) throw error;
  }
  return routes;
}

/** Whether the kernel may choose `other` for some packets to the same destination. */
function competes(other: DumpedRoute, best: DumpedRoute): boolean {
  const selects = other.header.getUint8(offsetOf.sourceLength) + other.header.getUint8(offsetOf.typeOfService) > 0;
  return (
    selects || (other !== best && other.route.metric === best.route.metric && other.attributes.has(preferenceField))
  );
}

function exitOf({ route: { hops, mtu }, header, attributes }: DumpedRoute): RouteExit | undefined {
  const [first] = hops;
  const isDown = (header.getUint32(offsetOf.flags, true) & downFlags) !== 0;
  if (first === undefined || isDown || header.getUint8(offsetOf.kind) !== unicast) return undefined;
  if (specialFields.some((field) => attributes.has(field))) return undefined;
  const arePlain = hops.every(
    ({ device, gateway, among }) =>
      among === undefined ||
      (device === first.device &&
        gateway !== undefined &&
        among.weight === first.among?.weight &&
        (among.flags & downFlags) === 0 &&
        !among.hasMore),
  );
  return arePlain
    ? { deviceIndex: first.device, routers: hops.flatMap(({ gateway }) => gateway ?? []), mtu }
    : undefined;
}
