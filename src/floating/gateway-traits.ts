/** Finds out whether this host is a gateway for other machines: a router, or a transparent proxy. */
import { type IpAddress, isLinkScoped, parsePrefix, prefixContains } from "../core/flow/address.ts";
import { isFloatingTable } from "../host/dataplane/floating/layout.ts";
import type { NetworkDevice } from "../host/kernel/devices/device.ts";
import type { NetlinkSocket } from "../host/kernel/netlink/netlink.ts";
import { listRoutes } from "../host/kernel/routing/route.ts";
import { routeTables } from "../host/kernel/routing/rtnetlink.ts";
import { listAllRules } from "../host/kernel/routing/rule.ts";

/**
 * The devices on whose networks an address floats: a configured one, or any second address of this host. Machines there may
 * have it as their gateway. The network of a host's containers has no such address.
 */
export function sharedDevicesOf(devices: readonly NetworkDevice[], floating: readonly IpAddress[]): string[] {
  const own = devices
    .filter(({ name }) => name !== "lo")
    .flatMap(({ name, addresses }) => addresses.map((each) => ({ ...each, name })))
    .filter(({ address }) => !isLinkScoped(address));
  const shared = own.filter(({ address, prefixLength }) => {
    const prefix = parsePrefix(`${address}/${prefixLength}`);
    const isNear = (other: IpAddress): boolean => prefix !== undefined && prefixContains(prefix, other);
    return floating.some(isNear) || own.some((other) => other.address !== address && isNear(other.address));
  });
  return [...new Set(shared.map(({ name }) => name))];
}

/** A transparent proxy needs a routing rule by which marked packets for any address end at this host. */
export function hasTransparentProxy(socket: NetlinkSocket): boolean {
  return listAllRules(socket)
    .filter(({ mark, table }) => mark !== undefined && table !== routeTables.main && !isFloatingTable(table))
    .some(({ table, family }) =>
      listRoutes(socket, table, family).some(({ kind, destination }) => kind === "local" && destination === "default"),
    );
}
