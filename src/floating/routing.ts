/** The device and routes with which a host serves a floating address that it does not hold. */

import { type AddressFamily, addressFamilies, familyOf, type IpAddress, type Prefix } from "../core/flow/address.ts";
import { firstPreference } from "../host/dataplane/agent/routing.ts";
import {
  awayTable,
  type FloatingLayout,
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
import {
  type ListedRule,
  leadingPreferences,
  listRules,
  type Rule,
  reconcileRules,
} from "../host/kernel/routing/rule.ts";
import { keepSourceRoutes } from "../host/kernel/routing/source-routes.ts";

const sourceDevice = "baton-floating";
export const isFloatingDevice = (name: string): boolean => name === sourceDevice || isTunnelDevice(name);

/** The holder through which a draining host replies. */
export interface ReplyPath {
  readonly address: IpAddress;
  readonly holder: Peer;
  /** All replies take this path. If false, only replies without any other route take it. */
  readonly isPreferred: boolean;
  /** The addresses of servers behind this host's NAT that take this path if they have no other route. */
  readonly servers?: readonly IpAddress[];
}

type Wanted = Pick<FloatingLayout, "addresses" | "peers" | "marks" | "served">;

/** The preference of a routing rule that comes after the rules for the tables main and default. */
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
    const placeOf = (table: number): number => before.findLastIndex((rule) => rule.table === table);
    if (placeOf(awayTable) >= 0 && placeOf(awayTable) < placeOf(routeTables.local))
      reconcileRules(socket, [], family, (table) => table === awayTable);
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
  const local = present.findLast(({ table }) => table === routeTables.local)?.preference ?? 0;
  // Of rules with one preference, the kernel tries the older one first.
  const isNextTaken = present.some((rule) => rule.preference === local + 1 && !isFloatingTable(rule.table));
  const preference = local > leadingPreferences && isNextTaken ? local : local + 1;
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
    ...paths.flatMap(({ address, holder, isPreferred, servers = [] }) => {
      const rule = {
        family,
        preference: isPreferred ? firstPreference + 2 : lastResort,
        table: tunnelTable(holder.index),
      };
      return [
        { ...rule, from: hostPrefix(address) },
        { ...rule, mark: keptMark(marks) },
        ...servers.map((server) => ({ ...rule, preference: lastResort, from: hostPrefix(server) })),
      ];
    }),
  ];
}
