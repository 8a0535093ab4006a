/** Tells outside clients from a node's own containers and processes, and finds their connections. */
import { addressFamilies, type IpAddress, networkOf, prefixContains } from "../core/flow/address.ts";
import { type ConntrackRecord, isEndedConnection, isTranslated } from "../core/flow/observe.ts";
import { type BalancedPort, portKey } from "../host/dataplane/balanced/layout.ts";
import { dnsPort } from "../host/dataplane/nft/peer-protocol.ts";
import { openConntrack, streamConntrack } from "../host/kernel/conntrack/conntrack.ts";
import { listDevices, type NetworkDevice } from "../host/kernel/devices/device.ts";
import type { NetlinkSocket } from "../host/kernel/netlink/netlink.ts";
import { mainRoutes } from "../host/kernel/routing/egress-route.ts";
import { pathTowards } from "../host/kernel/routing/route.ts";
import { openRouteSocket } from "../host/kernel/routing/rtnetlink.ts";
import { type Clock, nextTurn } from "../runtime/clock.ts";

export interface NodeSettings {
  /** The node's own addresses. */
  readonly addresses: readonly IpAddress[];
  /** The devices at which outside clients arrive. If the list is empty, baton finds them. */
  readonly devices: readonly string[];
}

/** Whether one of the addresses is on a network of the device. */
export function isOnLink(device: NetworkDevice, addresses: readonly IpAddress[]): boolean {
  return device.addresses.some(({ address, prefixLength: length }) => {
    if (address.startsWith("fe80:")) return false;
    const network = { address: networkOf(address, length), length };
    return addresses.some((each) => prefixContains(network, each));
  });
}

/** The configured devices. By default, those with a default route, or with the network of the node or of a balanced address. */
export function outsideDevices(
  routes: NetlinkSocket,
  all: readonly NetworkDevice[],
  node: NodeSettings,
  ports: readonly BalancedPort[],
): NetworkDevice[] {
  if (node.devices.length > 0) return all.filter(({ name }) => node.devices.includes(name));
  const uplinks = new Set<number>();
  for (const family of addressFamilies)
    for (const { destination, hops } of mainRoutes(routes, family))
      if (destination === undefined) for (const { device } of hops) uplinks.add(device);
  const addresses = [...node.addresses, ...new Set(ports.map(({ address }) => address))];
  return all.filter((device) => device.name !== "lo" && (uplinks.has(device.index) || isOnLink(device, addresses)));
}

/** The addresses of those ports at which this node translates a connection or UDP flow of an outside client. */
export async function addressesInUse(
  node: NodeSettings,
  ports: readonly BalancedPort[],
  clock: Clock,
  signal: AbortSignal,
  enough: number = new Set(ports.map(({ address }) => address)).size,
): Promise<Set<IpAddress>> {
  const found = new Set<IpAddress>();
  if (ports.length === 0) return found;
  using routes = openRouteSocket();
  using conntrack = openConntrack();
  const outside = new Set(outsideDevices(routes, listDevices(routes), node, ports).map(({ index }) => index));
  const keys = new Set(ports.filter(({ protocol, port }) => protocol === "tcp" || port !== dnsPort).map(portKey));
  const insiders = new Set<IpAddress>();
  const take = (records: Iterable<ConntrackRecord>): void => {
    for (const record of records) {
      if (isEndedConnection(record) || !isTranslated(record)) continue;
      const { source, destination: address, destinationPort: port } = record.original;
      if (found.has(address) || insiders.has(source)) continue;
      if (!keys.has(portKey({ address, protocol: record.protocol, port }))) continue;
      if (source !== address && outside.has(pathTowards(routes, source)?.device ?? 0)) found.add(address);
      else insiders.add(source);
    }
  };
  for (const records of streamConntrack(conntrack)) {
    take(records);
    if (found.size >= enough) break;
    await nextTurn(clock);
    signal.throwIfAborted();
  }
  return found;
}
