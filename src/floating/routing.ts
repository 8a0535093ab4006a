/** The device, routes and sysctls with which a host serves a floating address that it does not hold. */

import { type AddressFamily, addressFamilies, familyOf, type IpAddress, type Prefix } from "../core/flow/address.ts";
import { firstPreference } from "../host/dataplane/agent/routing.ts";
import {
  awayTable,
  type FloatingLayout,
  familiesOf,
  isFloatingTable,
  localTable,
  ofFamily,
  type Peer,
  tunnelTable,
} from "../host/dataplane/floating/layout.ts";
import { isTunnelDevice } from "../host/dataplane/floating/tunnel.ts";
import { detourMark, keptMark, locatingMark } from "../host/dataplane/nft/mark.ts";
import { familyWords } from "../host/dataplane/nft/rule-family.ts";
import type { NetlinkSocket } from "../host/kernel/netlink/netlink.ts";
import { type Route, reconcileRoutes } from "../host/kernel/routing/route.ts";
import { routeTables } from "../host/kernel/routing/rtnetlink.ts";
import { type ListedRule, listRules, type Rule, reconcileRules } from "../host/kernel/routing/rule.ts";
import { keepSourceRoutes, sourceRouteSysctls } from "../host/kernel/routing/source-routes.ts";
import { deviceSysctlPath, readSysctl, type Sysctl } from "../host/kernel/sysctl.ts";

const sourceDevice = "baton-floating";
export const isFloatingDevice = (name: string): boolean => name === sourceDevice || isTunnelDevice(name);

/** The holder through which a draining host replies. */
export interface ReplyPath {
  readonly address: IpAddress;
  readonly holder: Peer;
  /** Otherwise only replies without any other route take this path. */
  readonly isPreferred: boolean;
}

type Wanted = Pick<FloatingLayout, "addresses" | "peers" | "marks" | "served">;

/** After the rules for the tables main and default. */
const lastResort = 40_000;
const hostPrefix = (address: IpAddress): Prefix => ({ address, length: familyOf(address) === 4 ? 32 : 128 });

/** Changes only what differs. Without addresses it removes everything. */
export function applyRouting(socket: NetlinkSocket, wanted: Wanted, replyPaths: readonly ReplyPath[] = []): void {
  keepSourceRoutes(socket, sourceDevice, wanted.served);
  for (const family of addressFamilies) {
    const routesTo = (table: number, kind: Route["kind"]): Route[] =>
      ofFamily(wanted.addresses, family).map(({ address }) => ({
        table,
        destination: `${address}/${hostPrefix(address).length}`,
        kind,
        device: "lo",
      }));
    const local = routesTo(localTable, "local");
    reconcileRoutes(socket, localTable, local, family);
    if (family === 4) reconcileRoutes(socket, awayTable, routesTo(awayTable, "unicast"));
    const paths = replyPaths.filter(({ address }) => familyOf(address) === family);
    for (const { index, address: via, device, tunnel } of new Set(paths.map(({ holder }) => holder))) {
      const route: Route = { table: tunnelTable(index), destination: "default", kind: "unicast", device, via };
      if (tunnel === undefined) reconcileRoutes(socket, route.table, [route], family);
    }
    const before = listRules(socket, family);
    const rules =
      local.length === 0 ? [] : [...markRules(wanted, family, before), ...replyRules(wanted, paths, family)];
    reconcileRules(socket, rules, family, isFloatingTable);
    for (const { table } of before)
      if (isFloatingTable(table) && !rules.some((rule) => rule.table === table))
        reconcileRoutes(socket, table, [], family);
  }
}

function markRules({ peers, marks }: Wanted, family: AddressFamily, present: readonly ListedRule[]): Rule[] {
  const bit = (mark: number): Pick<Rule, "family" | "mark" | "mask"> => ({ family, mark, mask: mark });
  const detours = peers
    .filter(({ address, tunnel }) => tunnel !== undefined && familyOf(address) === family)
    .map(({ index }) => ({
      family,
      preference: firstPreference + 1,
      mark: detourMark(marks, index),
      mask: marks.mask,
      table: tunnelTable(index),
    }));
  // Other programs may have moved the rule for the table local, which must come first.
  const preference = 1 + (present.findLast(({ table }) => table === routeTables.local)?.preference ?? 0);
  const locating = { ...bit(locatingMark(marks)), preference, incomingDevice: "lo", table: awayTable };
  return [
    { ...bit(keptMark(marks)), preference: firstPreference, table: localTable },
    ...(family === 4 ? [locating] : []),
    ...detours,
  ];
}

function replyRules({ marks }: Wanted, paths: readonly ReplyPath[], family: AddressFamily): Rule[] {
  if (paths.length === 0) return [];
  const loopback = hostPrefix(familyWords[family].loopback as IpAddress);
  return [
    // For this host's own clients that its NAT has redirected to a local port.
    { preference: firstPreference, from: loopback, table: localTable },
    ...paths.flatMap(({ address, holder, isPreferred }) => {
      const rule = {
        family,
        preference: isPreferred ? firstPreference + 2 : lastResort,
        table: tunnelTable(holder.index),
      };
      return [
        { ...rule, from: hostPrefix(address) },
        { ...rule, mark: keptMark(marks) },
      ];
    }),
  ];
}

/**
 * - early demultiplexing: the rules learn from it whether a packet has a socket
 * - `accept_local`: a holder gets packets from its own address, as answers to connections that it opened before the move
 * - `ip_nonlocal_bind`: a UDP server may name the address as its source after the move
 * - `rp_filter` 2 in place of 1, on the device of a peer for which `isOffPath` says that routes to clients may use another
 */
export function floatingSysctls(
  { addresses, peers }: Pick<FloatingLayout, "addresses" | "peers">,
  isOffPath: (peer: Peer) => boolean,
): Sysctl[] {
  if (addresses.length === 0) return [];
  const ipv4Peers = peers.filter(({ address }) => familyOf(address) === 4);
  const on = [
    "net/ipv4/ip_early_demux",
    "net/ipv4/tcp_early_demux",
    ...new Set(ipv4Peers.map(({ device }) => deviceSysctlPath(4, device, "accept_local"))),
    ...(familiesOf(addresses).includes(6) ? ["net/ipv6/ip_nonlocal_bind"] : []),
  ];
  const filterOf = (device: string): string => deviceSysctlPath(4, device, "rp_filter");
  const filters = ({ device }: Peer): boolean => ["all", device].some((name) => readSysctl(filterOf(name)) !== "0");
  const loose = ipv4Peers.filter((peer) => peer.tunnel !== undefined || (filters(peer) && isOffPath(peer)));
  return [
    ...on.map((path) => ({ path, value: "1" })),
    ...[...new Set(loose.map(({ device }) => filterOf(device)))].map((path) => ({ path, value: "2" })),
    ...(familiesOf(addresses).includes(4) ? sourceRouteSysctls : []),
  ].filter(({ path }) => readSysctl(path) !== undefined);
}
