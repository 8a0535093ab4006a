/**
 * Routes in baton's own routing tables.
 *
 * Every call names a table. Only baton's routes are changed (ownership.ts).
 */
import { type AddressFamily, familyOf, type IpAddress, type Prefix, parsePrefix } from "../../../core/flow/address.ts";
import { listBareDevices, requireDevice } from "../devices/device.ts";
import {
  attribute,
  concatBytes,
  decodeAttributes,
  nestedAttribute,
  u32Attribute,
  viewOf,
} from "../netlink/attributes.ts";
import { messageFlags, type NetlinkSocket } from "../netlink/netlink.ts";
import { isCurrent, isOwn, protocolFor } from "./ownership.ts";
import { addressFromRaw, familyNumber, familyOfNumber, rawAddress } from "./rtnetlink.ts";

/** "throw" ends the look-up in this table and continues with the next rule. */
export type RouteKind = "unicast" | "local" | "blackhole" | "unreachable" | "throw";

export interface Route {
  readonly table: number;
  /** A prefix or "default", which has the family of `via`, else `family`, else IPv4. */
  readonly destination: string;
  readonly family?: AddressFamily;
  readonly kind: RouteKind;
  readonly device?: string;
  /** Next hop. It is treated as a neighbour on `device`, even if no address of the device says so. */
  readonly via?: IpAddress;
  /** Bytes. */
  readonly mtu?: number;
  /** Path MTU discovery can't change the MTU. */
  readonly mtuLocked?: boolean;
}

export interface ListedRoute extends Route {
  readonly protocol: number;
}

const message = { create: 24, remove: 25, get: 26 } as const;
const field = { destination: 1, source: 2, output: 4, via: 5, preferredSource: 7, metrics: 8, table: 15 } as const;
const metric = { lock: 1, mtu: 2 } as const;
const kindNumber: Readonly<Record<RouteKind, number>> = {
  unicast: 1,
  local: 2,
  blackhole: 6,
  unreachable: 7,
  throw: 9,
};
const scope = { universe: 0, link: 253, host: 254, nowhere: 255 } as const;
const onLinkFlag = 4;
const routeHeaderBytes = 12;

/** Adds a route, or replaces the one to the same destination in the same table. */
export function replaceRoute(socket: NetlinkSocket, route: Route): void {
  const flags = messageFlags.create | messageFlags.replace;
  socket.request(message.create, flags, encodeRoute(socket, route), `set ${describe(route)}`);
}

/** Returns false if baton has no such route. Kind and next hop are ignored. */
export function deleteRoute(
  socket: NetlinkSocket,
  route: Pick<Route, "table" | "destination" | "family" | "via">,
  protocol = protocolFor(route),
): boolean {
  const target = targetOf(route);
  const payload = concatBytes([
    routeHeader({ target, protocol, kind: 0, scope: scope.nowhere, flags: 0 }),
    u32Attribute(field.table, route.table),
    ...destinationAttribute(target.prefix),
  ]);
  const outcome = socket.tryRequest(message.remove, 0, payload, `delete ${describe(route)}`);
  if (outcome.ok) return true;
  if (outcome.error.errno === "ESRCH" || outcome.error.errno === "ENOENT") return false;
  throw outcome.error;
}

/** By index. A caller that reads many tables lists the devices once. */
export type DeviceNames = ReadonlyMap<number, string>;

export function deviceNames(socket: NetlinkSocket): DeviceNames {
  return new Map(listBareDevices(socket).map((link) => [link.index, link.name]));
}

/** Lists all routes of a table in the kernel's order, including those of other programs. A missing table has none. */
export function listRoutes(
  socket: NetlinkSocket,
  table: number,
  family: AddressFamily = 4,
  names: DeviceNames = deviceNames(socket),
): readonly ListedRoute[] {
  const header = new Uint8Array(routeHeaderBytes);
  header[0] = familyNumber[family];
  const payload = concatBytes([header, u32Attribute(field.table, table)]);
  const outcome = socket.tryDump(message.get, payload, `list routes of table ${table}`);
  if (outcome.ok) return outcome.messages.flatMap(({ payload }) => decodeRoute(payload, table, names) ?? []);
  if (outcome.error.errno === "ENOENT") return [];
  throw outcome.error;
}

/** Returns those of baton's wanted routes that the table does not have. */
export function missingRoutes(
  socket: NetlinkSocket,
  table: number,
  wanted: readonly Route[],
  family: AddressFamily = 4,
  names?: DeviceNames,
): readonly Route[] {
  const found = new Set(listRoutes(socket, table, family, names).filter(isOwn).map(routeKey));
  return wanted.filter((route) => !found.has(routeKey(route)));
}

/**
 * Makes baton's routes in a table equal to `wanted`. New routes are added before old ones are deleted, and unchanged
 * ones are not touched.
 */
export function reconcileRoutes(
  socket: NetlinkSocket,
  table: number,
  wanted: readonly Route[],
  family: AddressFamily = 4,
  names?: DeviceNames,
): void {
  const found = listRoutes(socket, table, family, names).filter(isOwn);
  const foundKeys = new Set(found.filter(isCurrent).map(routeKey));
  for (const route of wanted) if (!foundKeys.has(routeKey(route))) replaceRoute(socket, route);
  const destinations = new Set(wanted.map(destinationKey));
  for (const route of found) if (!destinations.has(destinationKey(route))) deleteRoute(socket, route, route.protocol);
}

/** How a socket reaches a destination. */
export interface Path {
  readonly source: IpAddress | undefined;
  /** Index of the device. */
  readonly device: number | undefined;
  /** Set if the route has an MTU, or if the kernel has learnt one. */
  readonly mtu: number | undefined;
}

/** Undefined if there is no route. */
export function pathTowards(socket: NetlinkSocket, destination: IpAddress, source?: IpAddress): Path | undefined {
  const route = routeTowards(socket, destination, source)?.subarray(routeHeaderBytes);
  const attributes = route && decodeAttributes(route);
  return (
    attributes && {
      source: addressFromRaw(attributes.bytes(field.preferredSource)),
      device: attributes.u32(field.output),
      mtu: attributes.nested(field.metrics)?.u32(metric.mtu),
    }
  );
}

export function sourceTowards(socket: NetlinkSocket, destination: IpAddress): IpAddress | undefined {
  return pathTowards(socket, destination)?.source;
}

/** Whether this host delivers packets for the address to itself. */
export function isLocal(socket: NetlinkSocket, address: IpAddress): boolean {
  return routeTowards(socket, address)?.[7] === kindNumber.local;
}

/** Whether the address is this host's, or one that it reaches without a router. */
export function isOnLink(socket: NetlinkSocket, address: IpAddress): boolean {
  const route = routeTowards(socket, address)?.subarray(routeHeaderBytes);
  return route !== undefined && decodeAttributes(route)?.bytes(field.via) === undefined;
}

function routeTowards(socket: NetlinkSocket, destination: IpAddress, source?: IpAddress): Uint8Array | undefined {
  const raw = rawAddress(destination);
  const header = new Uint8Array(routeHeaderBytes);
  header.set([familyNumber[familyOf(destination)], 8 * raw.length, source ? 8 * raw.length : 0]);
  const from = source ? [attribute(field.source, rawAddress(source))] : [];
  const request = concatBytes([header, attribute(field.destination, raw), ...from]);
  let route: Uint8Array | undefined;
  socket.requestEach(message.get, [request], `find the route to ${destination}`, (view, start, end) => {
    route = new Uint8Array(view.buffer, view.byteOffset + start, end - start).slice();
  });
  return route;
}

interface Target {
  readonly family: AddressFamily;
  readonly prefix: Prefix | undefined;
}

function targetOf(route: Pick<Route, "destination" | "family" | "via">): Target {
  if (route.destination === "default")
    return { family: route.via !== undefined ? familyOf(route.via) : (route.family ?? 4), prefix: undefined };
  const prefix = parsePrefix(route.destination);
  if (prefix === undefined) throw new RangeError(`a route's destination must be a prefix, not "${route.destination}"`);
  const isDefault = prefix.length === 0;
  return { family: familyOf(prefix.address), prefix: isDefault ? undefined : prefix };
}

function encodeRoute(socket: NetlinkSocket, route: Route): Uint8Array {
  const target = targetOf(route);
  const linkScope = route.kind === "unicast" && route.via === undefined;
  const attributes = [u32Attribute(field.table, route.table), ...destinationAttribute(target.prefix)];
  if (route.via !== undefined) attributes.push(attribute(field.via, rawAddress(route.via)));
  if (route.device !== undefined)
    attributes.push(u32Attribute(field.output, requireDevice(socket, route.device).index));
  if (route.mtu !== undefined) {
    const lock = route.mtuLocked === true ? [u32Attribute(metric.lock, 1 << metric.mtu)] : [];
    attributes.push(nestedAttribute(field.metrics, ...lock, u32Attribute(metric.mtu, route.mtu)));
  }
  const header = routeHeader({
    target,
    protocol: protocolFor(route),
    kind: kindNumber[route.kind],
    scope: route.kind === "local" ? scope.host : linkScope ? scope.link : scope.universe,
    flags: route.via !== undefined && route.device !== undefined ? onLinkFlag : 0,
  });
  return concatBytes([header, ...attributes]);
}

function destinationAttribute(prefix: Prefix | undefined): readonly Uint8Array[] {
  return prefix === undefined ? [] : [attribute(field.destination, rawAddress(prefix.address))];
}

/** Encodes struct rtmsg. Its table field has only 8 bits, so an attribute contains the table. */
function routeHeader(header: {
  target: Target;
  protocol: number;
  kind: number;
  scope: number;
  flags: number;
}): Uint8Array {
  const { target, kind, flags } = header;
  const bytes = new Uint8Array(routeHeaderBytes);
  bytes.set([familyNumber[target.family], target.prefix?.length ?? 0, 0, 0, 0, header.protocol, header.scope, kind]);
  viewOf(bytes).setUint32(8, flags, true);
  return bytes;
}

function decodeRoute(payload: Uint8Array, table: number, names: ReadonlyMap<number, string>): ListedRoute | undefined {
  if (payload.length < routeHeaderBytes) return undefined;
  const attributes = decodeAttributes(payload.subarray(routeHeaderBytes));
  const family = familyOfNumber(payload[0]);
  const kind = (Object.keys(kindNumber) as RouteKind[]).find((name) => kindNumber[name] === payload[7]);
  if (attributes === undefined || family === undefined || kind === undefined) return undefined;
  if (attributes.u32(field.table) !== table) return undefined;
  const address = addressFromRaw(attributes.bytes(field.destination));
  const device = names.get(attributes.u32(field.output) ?? 0);
  const via = addressFromRaw(attributes.bytes(field.via));
  const metrics = attributes.nested(field.metrics);
  const mtu = metrics?.u32(metric.mtu);
  const locked = ((metrics?.u32(metric.lock) ?? 0) & (1 << metric.mtu)) !== 0;
  return {
    table,
    destination: address === undefined ? "default" : `${address}/${payload[1]}`,
    family,
    kind,
    ...(device !== undefined && (kind === "unicast" || kind === "local") && { device }),
    ...(via !== undefined && { via }),
    ...(mtu !== undefined && { mtu }),
    ...(locked && { mtuLocked: true }),
    protocol: payload[5] ?? 0,
  };
}

function destinationKey(route: Route): string {
  const { family, prefix } = targetOf(route);
  return `${family} ${prefix === undefined ? "default" : `${prefix.address}/${prefix.length}`}`;
}

function routeKey(route: Route): string {
  const next = [route.kind, route.device ?? "", route.via ?? "", route.mtu ?? "", route.mtuLocked === true];
  return `${destinationKey(route)} ${next.join(" ")}`;
}

function describe(route: Pick<Route, "table" | "destination">): string {
  return `route to ${route.destination} in table ${route.table}`;
}
