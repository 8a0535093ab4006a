/** The device, routes and sysctls with which a host serves a floating address that it does not hold. */

import { addressFamilies, familyOf } from "../core/flow/address.ts";
import { firstPreference } from "../host/dataplane/agent/routing.ts";
import {
  type FloatingLayout,
  familiesOf,
  isFloatingTable,
  localTable,
  tunnelTable,
} from "../host/dataplane/floating/layout.ts";
import { isTunnelDevice } from "../host/dataplane/floating/tunnel.ts";
import { detourMark, keptMark } from "../host/dataplane/nft/mark.ts";
import { keepCopies } from "../host/kernel/devices/address-copies.ts";
import type { NetlinkSocket } from "../host/kernel/netlink/netlink.ts";
import { type Route, reconcileRoutes } from "../host/kernel/routing/route.ts";
import { reconcileRules } from "../host/kernel/routing/rule.ts";
import { deviceSysctlPath, readSysctl, type Sysctl } from "../host/kernel/sysctl.ts";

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
    if (family === 4) keepCopies(socket, copyDevice, own);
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
