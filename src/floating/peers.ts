/** Prepares the way to each peer: finds its link-layer address, or creates its tunnel. */
import type { FloatingAddress, Peer, PeerPath } from "../host/dataplane/floating/layout.ts";
import { findDevice, listDevices } from "../host/kernel/devices/device.ts";
import type { NetlinkSocket } from "../host/kernel/netlink/netlink.ts";
import { findNeighbour, resolveNeighbour } from "../host/kernel/routing/neighbour.ts";
import { pathTowards } from "../host/kernel/routing/route.ts";
import type { PeerNumbers } from "./peer-numbers.ts";
import { type HostNetwork, pathToPeer, settingsOf } from "./peer-paths.ts";
import { keepTunnel, removeTunnels } from "./tunnels.ts";

export function readHostNetwork(routes: NetlinkSocket): HostNetwork {
  return { devices: listDevices(routes), pathTo: (address) => pathTowards(routes, address) };
}

type Prepared = Omit<Peer, "deviceIndex">;

export interface PreparedPeers {
  readonly peers: readonly Peer[];
  /** Why the kernel has refused tunnels. */
  readonly faults: readonly string[];
}

/** A peer keeps its link-layer address while it does not answer, and its device or tunnel while no route leads to it. */
export function preparePeers(
  routes: NetlinkSocket,
  addresses: readonly FloatingAddress[],
  numbers: PeerNumbers,
  before: readonly Peer[],
): PreparedPeers {
  const host = readHostNetwork(routes);
  const faults: string[] = [];
  const prepared = [...numbers].flatMap(([address, number]): Prepared[] => {
    const known = before.find((peer) => peer.address === address);
    const found = pathToPeer(address, addresses, host, number);
    const path = found.ok ? found.value : known?.tunnel && known;
    // Without the peer's rules, this host would reset the peer's connections while its addresses move to another device.
    if (path === undefined) return known && findDevice(routes, known.device) ? [known] : [];
    const { tunnel } = path;
    if (tunnel === undefined) return neighbourOf(routes, path, known);
    try {
      keepTunnel(routes, { ...path, tunnel }, host.devices, settingsOf(address, addresses).keyFile);
      return [path];
    } catch (error) {
      faults.push(`the ${tunnel.kind} tunnel to ${address} failed: ${error instanceof Error ? error.message : error}`);
      return [];
    }
  });
  const devices = listDevices(routes);
  const peers = prepared.flatMap((peer) =>
    devices.filter(({ name }) => name === peer.device).map(({ index }) => ({ ...peer, deviceIndex: index })),
  );
  removeTunnels(routes, devices, peers);
  return { peers, faults };
}

/** Whether the kernel has found another link-layer address for one of the peers, as after the failover of a bond. */
export function hasNewLinkAddress(routes: NetlinkSocket, peers: readonly Peer[]): boolean {
  return peers.some((peer) => {
    if (peer.linkAddress === undefined) return false;
    return (findNeighbour(routes, peer, peer.deviceIndex)?.linkAddress || peer.linkAddress) !== peer.linkAddress;
  });
}

function neighbourOf(routes: NetlinkSocket, path: PeerPath, known: Peer | undefined): Prepared[] {
  const linkAddress = resolveNeighbour(routes, path) ? findNeighbour(routes, path)?.linkAddress : known?.linkAddress;
  return linkAddress ? [{ ...path, linkAddress }] : [];
}
