/** Applies the routing that src/host/dataplane/agent/routing.ts has computed to the kernel. */

import { addressFamilies, type IpAddress, ipAddressFromBytes } from "../../core/flow/address.ts";
import { vxlanPort } from "../../host/dataplane/agent/channel-ports.ts";
import { checkTable, localTable, proofDevice } from "../../host/dataplane/agent/on-host-routing.ts";
import { type ChannelDevice, isAgentTable, isLinkTable, type Routing } from "../../host/dataplane/agent/routing.ts";
import { isFloatingTable } from "../../host/dataplane/floating/layout.ts";
import { isChannelDevice } from "../../host/dataplane/nft/names.ts";
import { deleteDevice, listBareDevices, listDevices } from "../../host/kernel/devices/device.ts";
import { ensureHostAddress } from "../../host/kernel/devices/device-address.ts";
import { ensureTun, tunType } from "../../host/kernel/devices/tun.ts";
import { ensureTunnel, hasTunnel, type TunnelType } from "../../host/kernel/devices/tunnel.ts";
import {
  isTunnelKind,
  removeOtherTunnel,
  setUpTunnel,
  type TunnelKind,
  tunnelKinds,
  tunnelTypeOf,
} from "../../host/kernel/devices/tunnel-kinds.ts";
import type { Wireguard, WireguardPeer } from "../../host/kernel/devices/wireguard.ts";
import { KernelError } from "../../host/kernel/kernel-error.ts";
import { isInstalled, isLoaded } from "../../host/kernel/kernel-module.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import { hasNeighbour, replaceNeighbour } from "../../host/kernel/routing/neighbour.ts";
import { isOwn } from "../../host/kernel/routing/ownership.ts";
import {
  deviceNames,
  missingRoutes,
  type Route,
  reconcileRoutes,
  replaceRoute,
} from "../../host/kernel/routing/route.ts";
import {
  addRule,
  listAllRules,
  listRules,
  missingRules,
  placeRules,
  type Rule,
  reconcileRules,
} from "../../host/kernel/routing/rule.ts";
import { bindingUdpPort } from "../../host/kernel/sockets/taken-port.ts";
import { addHosted, missingHosted, removeHosted } from "./hosted-addresses.ts";

/** Sockets of this process. */
export interface RoutingSockets {
  readonly routes: NetlinkSocket;
  readonly wireguard: Pick<Wireguard, "configure" | "isConfigured">;
}

/** Adds all wanted devices, neighbours, routes and rules. Removes nothing. */
export function addRouting({ routes: socket, wireguard }: RoutingSockets, routing: Routing): void {
  for (const device of routing.devices) {
    // A channel whose proof has failed keeps its name with another kind.
    if (device.kind === "tun") {
      removeOtherTunnel(socket, device.name, tunType);
      ensureTun(socket, device);
    } else setUpTunnel(socket, { ...device, isFiltered: true });
    if (device.kind === "wireguard") bindingUdpPort(device.port, () => wireguard.configure(peerOf(device)));
    ensureHostAddress(socket, device.name, device.address);
  }
  for (const neighbour of routing.neighbours) replaceNeighbour(socket, neighbour);
  for (const route of lostRoutes(socket, routing.routes)) replaceRoute(socket, route);
  // Rules of version 0.1.0 have another preference. removeRouting replaces them after the nftables rules were written, which
  // clear the marks of a tunnel's own packets.
  const listed = listAllRules(socket);
  const keyOf = ({ family, mark, mask, incomingDevice, table }: Rule): string =>
    [family, mark, mask, incomingDevice, table].join();
  const present = new Set(listed.filter(isOwn).map(keyOf));
  for (const rule of placeRules(listed, routing.rules)) if (!present.has(keyOf(rule))) addRule(socket, rule);
  addHosted(socket, routing.hosted);
}

/** Describes what the kernel lacks of the wanted routing. */
export function missingRouting({ routes: socket, wireguard }: RoutingSockets, routing: Routing): readonly string[] {
  const devices = listDevices(socket);
  const rules = listAllRules(socket);
  const addresses = new Set(
    devices.flatMap((device) => device.addresses.map(({ address }) => `${device.name} ${address}`)),
  );
  return [
    ...routing.devices
      .filter(
        (device) =>
          !hasTunnel(socket, device, typeOf(device)) ||
          (device.kind === "wireguard" && !wireguard.isConfigured(peerOf(device))),
      )
      .map(({ name }) => `interface ${name}`),
    ...routing.devices
      .filter(({ name, address }) => !addresses.has(`${name} ${address}`))
      .map(({ name, address }) => `address ${address} of interface ${name}`),
    ...missingHosted(devices, routing.hosted),
    ...routing.neighbours
      .filter((neighbour) => !hasNeighbour(socket, neighbour))
      .map(({ device, address }) => `neighbour ${address} of interface ${device}`),
    ...lostRoutes(socket, routing.routes).map(({ table, destination }) => `route to ${destination} in table ${table}`),
    ...missingRules(rules, placeRules(rules, routing.rules)).map(
      ({ preference, table }) => `routing rule ${preference} for table ${table}`,
    ),
  ];
}

/** Lists each table once, because one table has a route for every address on the host. */
function lostRoutes(socket: NetlinkSocket, routes: readonly Route[]): readonly Route[] {
  const names = deviceNames(socket);
  return [...Map.groupBy(routes, ({ family }) => family)].flatMap(([family, ofFamily]) =>
    [...Map.groupBy(ofFamily, ({ table }) => table)].flatMap(([table, wanted]) =>
      missingRoutes(socket, table, wanted, family, names),
    ),
  );
}

/**
 * Removes baton's devices, routes and rules that are not wanted. The routes of a table go before its rule, because
 * tables are found by their rules, and a crash must not leave routes that nobody finds.
 */
export function removeRouting(
  socket: NetlinkSocket,
  wanted: Pick<Routing, "devices" | "hosted" | "routes" | "rules">,
): void {
  if (listAllRules(socket).some(({ table }) => table === localTable) || wanted.hosted.length > 0)
    removeHosted(socket, wanted.hosted);
  const devices = deviceNames(socket);
  for (const family of addressFamilies) {
    const own = listRules(socket, family).filter(
      (rule) => isOwn(rule) && isAgentTable(rule.table) && rule.table !== checkTable,
    );
    const routes = Map.groupBy(
      wanted.routes.filter((route) => route.family === family),
      ({ table }) => table,
    );
    for (const table of new Set(own.map((rule) => rule.table)))
      reconcileRoutes(socket, table, routes.get(table) ?? [], family, devices);
    const rules = wanted.rules.filter((rule) => rule.family === family);
    reconcileRules(socket, rules, family, (table) => !isFloatingTable(table) && table !== checkTable);
  }
  if (!wanted.routes.some(({ table }) => isLinkTable(table))) deleteDevice(socket, proofDevice);
  const names = new Set(wanted.devices.map((device) => device.name));
  for (const link of listBareDevices(socket))
    if ((link.kind === "tun" || isTunnelKind(link.kind)) && isChannelDevice(link.name) && !names.has(link.name))
      deleteDevice(socket, link.name);
}

/**
 * The kinds of tunnels that this kernel supports, found by creating an unused device of each. That loads the kind's module.
 * Some modules add devices to the host, so they are not loaded before a remap needs them: it is enough that they are
 * installed.
 */
export function supportedTunnels(socket: NetlinkSocket): readonly TunnelKind[] {
  return tunnelKinds.filter((kind) => {
    const module = modulesWithDevices[kind];
    return module === undefined || isLoaded(module) ? canTunnel(socket, kind) : isInstalled(module);
  });
}

/** `ipip` adds tunl0; `ip_gre` adds gre0, gretap0 and erspan0. */
const modulesWithDevices: Readonly<Partial<Record<TunnelKind, string>>> = { ipip: "ipip", gre: "ip_gre" };

function canTunnel(socket: NetlinkSocket, kind: TunnelKind): boolean {
  const [local, remote] = trialEnds;
  const trial = { kind, name: trialName, local, remote, vni: 0, key: 0, port: vxlanPort, isFiltered: true };
  try {
    ensureTunnel(socket, trial, tunnelTypeOf(trial));
  } catch (error) {
    if (error instanceof KernelError && error.errno === "EOPNOTSUPP") return false;
    // The kernel lacks the modules of the tunnel's filter.
    if (error instanceof KernelError && error.errno === "ENOENT") return false;
    // Another program has the port at the moment. Only a remap that uses the tunnel needs it.
    if (error instanceof KernelError && error.errno === "EADDRINUSE") return true;
    throw error;
  } finally {
    deleteDevice(socket, trialName);
  }
  return true;
}

const trialName = "baton0";

function peerOf(device: Extract<ChannelDevice, { kind: "wireguard" }>): WireguardPeer {
  const { name, port, publicKey, endpoint } = device;
  return { device: name, port, publicKey: Buffer.from(publicKey, "base64"), endpoint };
}

function typeOf(device: ChannelDevice): TunnelType {
  return device.kind === "tun" ? tunType : tunnelTypeOf(device);
}

/** Addresses that no instance has. */
const trialEnds = [127, 126].map((last) => ipAddressFromBytes(Uint8Array.of(127, 0, 0, last))) as [
  IpAddress,
  IpAddress,
];
