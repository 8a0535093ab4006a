/** Keeps the one VXLAN device that leads to all peers. Any node may get an address, so a device for each peer would not scale. */
import { familyOf, type IpAddress, networkOf } from "../core/flow/address.ts";
import {
  tunnelDevice as device,
  hopNetworks,
  hopOf,
  linkAddressOf,
  messages,
  nodesMax,
  type Uplink,
  uplinkHopNetworks,
} from "../host/dataplane/balanced/layout.ts";
import { sourcePorts } from "../host/dataplane/nft/peer-protocol.ts";
import { loosenReversePathFilter } from "../host/kernel/devices/device.ts";
import { ensureHostAddress } from "../host/kernel/devices/device-address.ts";
import { ensureTunnel } from "../host/kernel/devices/tunnel.ts";
import { vxlanType } from "../host/kernel/devices/vxlan.ts";
import type { NetlinkSocket } from "../host/kernel/netlink/netlink.ts";
import {
  addRemote,
  deleteNeighbour,
  deleteRemote,
  listNeighbours,
  replaceNeighbour,
} from "../host/kernel/routing/neighbour.ts";
import { replaceRoute } from "../host/kernel/routing/route.ts";
import { routeTables } from "../host/kernel/routing/rtnetlink.ts";
import { bindingUdpPort } from "../host/kernel/sockets/taken-port.ts";
import { keepNumbers } from "./numbers.ts";
import { keepUplinks, type WantedUplinks } from "./uplinks.ts";

export interface WantedTunnel extends WantedUplinks {
  readonly local: IpAddress;
  readonly port: number;
  readonly mtu: number;
  readonly peers: readonly IpAddress[];
}

export interface KeptTunnel {
  readonly deviceIndex: number;
  readonly numbers: ReadonlyMap<IpAddress, number>;
  readonly uplinks: readonly Uplink[];
}

/** Changes only the peers that differ. @throws KernelError, PortTaken */
export function keepTunnel(socket: NetlinkSocket, wanted: WantedTunnel): KeptTunnel {
  const { local, port, mtu, families } = wanted;
  const tunnel = { name: device, vni: 1, local, port, mtu, sourcePorts, linkAddress: linkAddressOf(local) };
  const found = bindingUdpPort(port, () => ensureTunnel(socket, { ...tunnel, isFiltered: true }, vxlanType(tunnel)));
  // The route to a client uses another device. Even the loose filter drops all packets of a device without an address.
  loosenReversePathFilter(socket, found);
  ensureHostAddress(socket, device, hopOf(4, 0, "ask"));
  const route = { table: routeTables.main, kind: "unicast", device, mtu, mtuLocked: true } as const;
  for (const family of families)
    for (const networks of [hopNetworks, uplinkHopNetworks])
      replaceRoute(socket, { ...route, destination: networks[family] });
  const neighbours = listNeighbours(socket)
    .filter((each) => each.device === found.index)
    .map(({ address, linkAddress }) => [address, linkAddress] as const);
  const present = new Map(neighbours.filter(([, linkAddress]) => linkAddress.startsWith("03:")));
  const byLink = new Map(wanted.peers.map((peer) => [linkAddressOf(peer, "ask"), peer]));
  const numbers = keepNumbers(byLink, nodesMax, (number) => present.get(hopOf(4, number, "ask")));
  const hops = [...numbers].flatMap(([peer, number]) =>
    messages.flatMap((message) =>
      families.map((family) => ({
        peer,
        device,
        address: hopOf(family, number, message),
        linkAddress: linkAddressOf(peer, message),
      })),
    ),
  );
  const needed = new Set(hops.map(({ linkAddress }) => linkAddress));
  for (const [address, linkAddress] of present) {
    if (needed.has(linkAddress)) continue;
    deleteRemote(socket, { device, address: networkOf(local, 0), linkAddress });
    deleteNeighbour(socket, { device, address });
  }
  for (const hop of hops) {
    if (present.get(hop.address) === hop.linkAddress) continue;
    if (familyOf(hop.address) === 4) addRemote(socket, { ...hop, address: hop.peer });
    replaceNeighbour(socket, hop);
  }
  return { deviceIndex: found.index, numbers, uplinks: keepUplinks(socket, found, wanted, new Map(neighbours)) };
}
