/**
 * Lets a host send from IPv4 addresses that none of its devices has.
 *
 * The kernel accepts a source address if the table local has a route of the kind `local` for it. It reads that table directly,
 * whereas delivery and ARP follow the routing rules. So each address gets such a *source route*, on a device that the rule for
 * the table local ignores. While the host holds the address, the kernel's own route has the lower metric and applies.
 *
 * `bind` and `fib daddr type` of nftables also read the table directly: for them the address is always local.
 */
import { familyOf, type IpAddress, type Prefix, prefixContains } from "../../../core/flow/address.ts";
import {
  type Device,
  deleteDevice,
  deviceField,
  deviceHeader,
  deviceMessage,
  findDevice,
  listAddresses,
  listBareDevices,
  requireDevice,
  setDeviceUp,
} from "../devices/device.ts";
import {
  attribute,
  concatBytes,
  decodeAttributes,
  nestedAttribute,
  textAttribute,
  u32Attribute,
} from "../netlink/attributes.ts";
import { messageFlags, type NetlinkSocket } from "../netlink/netlink.ts";
import { dropArpProbes, probeFilterSeconds } from "../nftables/arp-probes.ts";
import { deviceSysctlPath, type Sysctl } from "../sysctl.ts";
import { hasLocalRule, setLocalRules } from "./local-rule.ts";
import { kernelProtocol } from "./ownership.ts";
import { addressFromRaw, familyNumber, rawAddress, routeTables, sourceRouteGroup } from "./rtnetlink.ts";

/** Otherwise the host's ARP requests name the source of the waiting packet as their sender, and neighbours learn it. */
export const sourceRouteSysctls: readonly Sysctl[] = [{ path: deviceSysctlPath(4, "all", "arp_announce"), value: "2" }];

const message = { create: 24, remove: 25, get: 26 } as const;
const field = { destination: 1, device: 4, metric: 6, source: 7 } as const;
const offsetOf = { length: 1, table: 4, kind: 7, flags: 8, attributes: 12 } as const;
const localKind = 2;
const hostScope = 254;
/** It identifies source routes, which have the kernel's protocol number (ownership.ts). */
const metric = 2_000_000_000;
const renewalMs = (probeFilterSeconds * 1_000) / 3;

/** For each device, the addresses that the host did not hold at the last call. */
const lastNotHeld = new Map<string, { readonly addresses: readonly IpAddress[]; readonly sinceMs: number }>();

/**
 * Changes only what differs. Without IPv4 addresses it removes the device, and with the last such device it restores the rule.
 * Call it when the host's addresses or rules have changed, and every few seconds.
 */
export function keepSourceRoutes(socket: NetlinkSocket, device: string, addresses: readonly IpAddress[]): void {
  const wanted = [...new Set(addresses)].filter((address) => familyOf(address) === 4);
  if (wanted.length > 0) setLocalRules(socket, "suppressing");
  const link = wanted.length > 0 ? ensureDevice(socket, device) : findDevice(socket, device);
  const { present, needed, isAbsent } = survey(socket, link, wanted);
  const surplus = without(present, needed);
  if (link !== undefined) {
    for (const address of without(needed, present))
      socket.request(message.create, messageFlags.create, encode(address, link), `add a source route for ${address}`);
    for (const address of surplus) remove(socket, encode(address, link));
  }
  deleteDevice(socket, replacedName(device));

  const notHeld = needed.filter(isAbsent);
  const last = lastNotHeld.get(device);
  const left = without(notHeld, last?.addresses ?? []);
  deleteRoutesFrom(socket, [...left, ...surplus.filter(isAbsent)]);
  const changed = last === undefined ? link !== undefined : last.addresses.join() !== notHeld.join();
  if (changed || (notHeld.length > 0 && performance.now() - (last?.sinceMs ?? 0) > renewalMs)) {
    dropArpProbes(device, notHeld);
    lastNotHeld.set(device, { addresses: notHeld, sinceMs: performance.now() });
  }

  if (wanted.length > 0) return;
  deleteDevice(socket, device);
  if (hasLocalRule(socket, "suppressing") && !listBareDevices(socket).some(({ group }) => group === sourceRouteGroup))
    setLocalRules(socket, "plain");
}

function without(addresses: readonly IpAddress[], others: readonly IpAddress[]): IpAddress[] {
  const excluded = new Set(others);
  return addresses.filter((address) => !excluded.has(address));
}

interface Survey {
  readonly present: readonly IpAddress[];
  readonly needed: readonly IpAddress[];
  /** Whether only source routes make the address local. */
  isAbsent(address: IpAddress): boolean;
}

function survey(socket: NetlinkSocket, link: Device | undefined, wanted: readonly IpAddress[]): Survey {
  const routes = link === undefined ? [] : [...readTable(socket, routeTables.local)].filter(({ local }) => local);
  const foreign = routes.filter(({ own }) => !own);
  const exact = new Set(foreign.flatMap(({ prefix }) => (prefix.length === 32 ? [prefix.address] : [])));
  const networks = foreign.filter(({ prefix }) => prefix.length < 32);
  // A source route would hide a local route to a whole network. One that leaves with the address does not count.
  const isCovered = (address: IpAddress): boolean =>
    networks.some(({ prefix, source }) => source !== address && prefixContains(prefix, address));
  return {
    present: routes.filter(({ own, device }) => own && device === link?.index).map(({ prefix }) => prefix.address),
    needed: wanted.filter((address) => !isCovered(address)),
    isAbsent: (address) => !exact.has(address) && !isCovered(address),
  };
}

/** The device is a bridge that stays down. Not every kernel has the kind `dummy`. */
function ensureDevice(socket: NetlinkSocket, name: string): Device {
  const found = findDevice(socket, name);
  const hasCopies = listAddresses(socket).some(
    ({ device, address }) => device === found?.index && familyOf(address) === 4,
  );
  if (found?.group === sourceRouteGroup && !hasCopies) return found;
  if (found !== undefined) {
    // Up to version 0.3.0 the device had copies of the addresses. A device loses its routes with its last address, so the old
    // one stays under another name until a new one has the routes.
    deleteDevice(socket, replacedName(name));
    setDeviceUp(socket, name, false);
    const renamed = concatBytes([deviceHeader(found.index), textAttribute(deviceField.name, replacedName(name))]);
    socket.request(deviceMessage.set, 0, renamed, `rename interface ${name}`);
  }
  const payload = concatBytes([
    deviceHeader(0),
    textAttribute(deviceField.name, name),
    u32Attribute(deviceField.group, sourceRouteGroup),
    nestedAttribute(deviceField.info, textAttribute(deviceField.infoKind, "bridge")),
  ]);
  socket.request(deviceMessage.create, messageFlags.create | messageFlags.exclusive, payload, `create bridge ${name}`);
  return requireDevice(socket, name);
}

function replacedName(device: string): string {
  return `${device}0`;
}

/** The kernel deletes the main table's routes with `src ADDRESS` when the address leaves, but not while it has a source route. */
function deleteRoutesFrom(socket: NetlinkSocket, addresses: readonly IpAddress[]): void {
  if (addresses.length === 0) return;
  const requests: Uint8Array[] = [];
  for (const route of readTable(socket, routeTables.main))
    if (route.source !== undefined && addresses.includes(route.source)) requests.push(route.deletion());
  for (const request of requests) remove(socket, request);
}

interface TableRoute {
  readonly prefix: Prefix;
  readonly local: boolean;
  readonly own: boolean;
  readonly device: number | undefined;
  readonly source: IpAddress | undefined;
  deletion(): Uint8Array;
}

function* readTable(socket: NetlinkSocket, table: number): Generator<TableRoute> {
  const request = Uint8Array.of(familyNumber[4], 0, 0, 0, table, 0, 0, 0, 0, 0, 0, 0);
  for (const { payload } of socket.stream(message.get, request, `list routes of table ${table}`)) {
    const attributes = decodeAttributes(payload.subarray(offsetOf.attributes));
    const address = addressFromRaw(attributes?.bytes(field.destination) ?? new Uint8Array(4));
    if (attributes === undefined || address === undefined || payload[offsetOf.table] !== table) continue;
    yield {
      prefix: { address, length: payload[offsetOf.length] ?? 0 },
      local: payload[offsetOf.kind] === localKind,
      own: attributes.u32(field.metric) === metric,
      device: attributes.u32(field.device),
      source: addressFromRaw(attributes.bytes(field.source)),
      deletion: () =>
        concatBytes([
          Uint8Array.from(payload.subarray(0, offsetOf.attributes)).fill(0, offsetOf.flags),
          ...[field.destination, field.metric, field.source].map((type) =>
            attribute(type, attributes.bytes(type) ?? new Uint8Array(4)),
          ),
        ]),
    };
  }
}

function encode(address: IpAddress, { index }: Device): Uint8Array {
  return concatBytes([
    Uint8Array.of(familyNumber[4], 32, 0, 0, routeTables.local, kernelProtocol, hostScope, localKind, 0, 0, 0, 0),
    attribute(field.destination, rawAddress(address)),
    u32Attribute(field.device, index),
    u32Attribute(field.metric, metric),
  ]);
}

function remove(socket: NetlinkSocket, request: Uint8Array): void {
  const outcome = socket.tryRequest(message.remove, 0, request, "delete a route");
  if (!outcome.ok && outcome.error.errno !== "ESRCH") throw outcome.error;
}
