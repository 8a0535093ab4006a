/** The device, routes and sysctls with which a host serves a floating address that it does not hold. */
import { firstPreference } from "../../dataplane/agent/routing.ts";
import {
  type FloatingLayout,
  familiesOf,
  isFloatingTable,
  localTable,
  tunnelTable,
} from "../../dataplane/floating/layout.ts";
import { isTunnelDevice } from "../../dataplane/floating/tunnel.ts";
import { detourMark, keptMark } from "../../dataplane/nft/mark.ts";
import { addressFamilies, familyOf, type IpAddress } from "../../flow/address.ts";
import { deleteDevice, listDevices, setDeviceUp } from "../../kernel/devices/device.ts";
import { deleteHostAddress, ensureHostAddress } from "../../kernel/devices/device-address.ts";
import { ensureTunnel } from "../../kernel/devices/tunnel.ts";
import type { NetlinkSocket } from "../../kernel/netlink/netlink.ts";
import { deleteLocalRoute, type Route, reconcileRoutes } from "../../kernel/routing/route.ts";
import { reconcileRules } from "../../kernel/routing/rule.ts";
import { deviceSysctlPath, readSysctl, type Sysctl } from "../../kernel/sysctl.ts";

export const copyDevice = "baton-floating";
export const isFloatingDevice = (name: string): boolean => name === copyDevice || isTunnelDevice(name);

type Wanted = Pick<FloatingLayout, "addresses" | "peers" | "marks">;

/** Changes only what differs. Without addresses it removes everything. */
export function applyRouting(socket: NetlinkSocket, { addresses, peers, marks }: Wanted): void {
  for (const family of addressFamilies) {
    const own = addresses.map(({ address }) => address).filter((address) => familyOf(address) === family);
    const routes = own.map(
      (address): Route => ({
        table: localTable,
        destination: `${address}/${family === 4 ? 32 : 128}`,
        kind: "local",
        device: "lo",
      }),
    );
    reconcileRoutes(socket, localTable, routes, family);
    const rule = { family, preference: firstPreference, mark: keptMark(marks), mask: marks.mask, table: localTable };
    const detours = peers
      .filter(({ address, tunnel }) => tunnel !== undefined && familyOf(address) === family)
      .map(({ index }) => ({
        ...rule,
        preference: firstPreference + 1,
        mark: detourMark(marks, index),
        table: tunnelTable(index),
      }));
    reconcileRules(socket, own.length === 0 ? [] : [rule, ...detours], family, isFloatingTable);
    if (family === 4) keepCopies(socket, own);
  }
}

/**
 * A host can send from an IPv4 address only if a device has it. So each address has a copy on a device that stays down.
 * The copy has no local route, so ARP and routing ignore it.
 */
function keepCopies(socket: NetlinkSocket, addresses: readonly IpAddress[]): void {
  const device = listDevices(socket).find(({ name }) => name === copyDevice);
  if (addresses.length === 0) {
    if (device !== undefined) deleteDevice(socket, copyDevice);
    return;
  }
  if (device === undefined)
    ensureTunnel(socket, { name: copyDevice }, { kind: "bridge", data: [], matches: () => true });
  if (device === undefined || device.up) setDeviceUp(socket, copyDevice, false);
  const present = (device?.addresses ?? []).map(({ address }) => address).filter((address) => familyOf(address) === 4);
  for (const address of present) if (!addresses.includes(address)) deleteHostAddress(socket, copyDevice, address);
  for (const address of addresses) {
    if (!present.includes(address)) ensureHostAddress(socket, copyDevice, address, "host");
    deleteLocalRoute(socket, address, copyDevice);
  }
}

/**
 * - early demultiplexing: the rules learn from it whether a packet has a socket
 * - `accept_local`: a holder gets packets from its own address, as answers to connections that it opened before the move
 * - `ip_nonlocal_bind`: a UDP server may name the address as its source after the move
 * - `rp_filter` 2 on a tunnel: the route to the client uses another device
 */
export function floatingSysctls({ addresses, peers }: Pick<FloatingLayout, "addresses" | "peers">): Sysctl[] {
  const ipv4Peers = peers.filter(({ address }) => familyOf(address) === 4);
  const on = [
    "net/ipv4/ip_early_demux",
    "net/ipv4/tcp_early_demux",
    ...new Set(ipv4Peers.map(({ device }) => deviceSysctlPath(4, device, "accept_local"))),
    ...(familiesOf(addresses).includes(6) ? ["net/ipv6/ip_nonlocal_bind"] : []),
  ];
  const loose = ipv4Peers.flatMap(({ device, tunnel }) => (tunnel ? [deviceSysctlPath(4, device, "rp_filter")] : []));
  return [...on.map((path) => ({ path, value: "1" })), ...loose.map((path) => ({ path, value: "2" }))].filter(
    ({ path }) => readSysctl(path) !== undefined,
  );
}
