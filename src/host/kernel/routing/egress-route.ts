/** Reads how the main routing table leads to the outside: the default route, and destinations with other routes. */

import {
  type AddressFamily,
  type IpAddress,
  isLinkScoped,
  type Prefix,
  parsePrefix,
} from "../../../core/flow/address.ts";
import { type EgressRoute, exceptionsMax, type NoEgressRoute } from "../../dataplane/agent/fast-path.ts";
import { listBareDevices } from "../devices/device.ts";
import {
  type Attributes,
  concatBytes,
  decodeAttributes,
  u32Attribute,
  viewOf,
  walkAttributes,
} from "../netlink/attributes.ts";
import type { NetlinkSocket } from "../netlink/netlink.ts";
import { resolveNeighbour } from "./neighbour.ts";
import { isOwn } from "./ownership.ts";
import { addressFromRaw, familyNumber } from "./rtnetlink.ts";
import { listRules } from "./rule.ts";

const getRoute = 26;
const field = { destination: 1, output: 4, via: 5, metric: 6, metrics: 8, multipath: 9, table: 15 } as const;
const mainTable = 254;
/** The tables default, main and local. */
const usualTables: readonly number[] = [253, mainTable, 255];
/** RTAX_MTU */
const mtuMetric = 2;
const routeHeaderBytes = 12;
const hopHeaderBytes = 8;

interface Hop {
  readonly device: number;
  readonly gateway: IpAddress | undefined;
  /** Of one of several hops: its RTNH_F flags, its weight less one, and whether it has other attributes than a gateway. */
  readonly among?: { readonly flags: number; readonly weight: number; readonly hasMore: boolean };
}

export interface MainRoute {
  /** Undefined for a default route. */
  readonly destination: Prefix | undefined;
  readonly metric: number;
  readonly mtu: number | undefined;
  readonly hops: readonly Hop[];
}

export function readEgressRoute(socket: NetlinkSocket, family: AddressFamily): EgressRoute | NoEgressRoute {
  // Such a rule may send replies by another table. Rules with a mark don't match them.
  const diverts = listRules(socket, family).some(
    (rule) => !isOwn(rule) && rule.mark === undefined && !usualTables.includes(rule.table),
  );
  if (diverts) return "own rules";
  const defaults: MainRoute[] = [];
  const exceptions: Prefix[] = [];
  for (const route of mainRoutes(socket, family)) {
    if (route.destination === undefined) defaults.push(route);
    else if (!isLinkScoped(route.destination.address)) exceptions.push(route.destination);
    if (exceptions.length > exceptionsMax) return "many routes";
  }
  const [best] = defaults.sort((left, right) => left.metric - right.metric);
  const link = listBareDevices(socket).find(({ index }) => best?.hops.every(({ device }) => device === index));
  const all = best?.hops.flatMap(({ gateway }) => gateway ?? []) ?? [];
  if (link === undefined || all.length !== best?.hops.length) return "no gateway";
  if (best.mtu !== undefined && best.mtu < link.mtu) return "small MTU";
  const device = link.name;
  // The state "failed" says too little: under traffic the kernel is always asking a dead gateway again.
  const answering = all.filter((address) => resolveNeighbour(socket, { device, address }));
  return { device, gateways: answering.length > 0 ? answering : all, exceptions };
}

/** Includes routes that drop or refuse packets. They have no gateway. */
export function* mainRoutes(socket: NetlinkSocket, family: AddressFamily): Generator<MainRoute> {
  for (const { route } of tableRoutes(socket, family, mainTable)) yield route;
}

export interface DumpedRoute {
  readonly route: MainRoute;
  /** struct rtmsg */
  readonly header: DataView;
  readonly attributes: Attributes;
}

export function* tableRoutes(socket: NetlinkSocket, family: AddressFamily, table: number): Generator<DumpedRoute> {
  const header = new Uint8Array(routeHeaderBytes);
  header[0] = familyNumber[family];
  const request = concatBytes([header, u32Attribute(field.table, table)]);
  for (const { payload } of socket.stream(getRoute, request, `list the routes of table ${table}`)) {
    const attributes = decodeAttributes(payload.subarray(routeHeaderBytes));
    if (payload[0] !== header[0] || attributes?.u32(field.table) !== table) continue;
    const address = addressFromRaw(attributes.bytes(field.destination));
    const route = {
      destination: address && parsePrefix(`${address}/${payload[1]}`),
      metric: attributes.u32(field.metric) ?? 0,
      mtu: decodeAttributes(attributes.bytes(field.metrics) ?? new Uint8Array())?.u32(mtuMetric),
      hops: hopsOf(attributes),
    };
    yield { route, header: viewOf(payload), attributes };
  }
}

function hopsOf(attributes: Attributes): readonly Hop[] {
  const several = attributes.bytes(field.multipath);
  if (several === undefined)
    return [{ device: attributes.u32(field.output) ?? 0, gateway: addressFromRaw(attributes.bytes(field.via)) }];
  const hops: Hop[] = [];
  // struct rtnexthop: length, flags, hops, device; then attributes
  for (let start = 0; start + hopHeaderBytes <= several.length;) {
    const view = viewOf(several.subarray(start));
    const length = view.getUint16(0, true);
    if (length < hopHeaderBytes || start + length > several.length) break;
    let gateway: IpAddress | undefined;
    let hasMore = false;
    walkAttributes(several, start + hopHeaderBytes, start + length, (type, from, to) => {
      if (type === field.via) gateway = addressFromRaw(several.subarray(from, to));
      else hasMore = true;
    });
    const among = { flags: view.getUint8(2), weight: view.getUint8(3), hasMore };
    hops.push({ device: view.getInt32(4, true), gateway, among });
    start += (length + 3) & ~3;
  }
  return hops;
}
