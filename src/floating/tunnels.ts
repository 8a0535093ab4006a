/** Keeps the tunnels to the peers of floating addresses in the kernel. */

import { createHmac } from "node:crypto";
import { readFileSync } from "node:fs";
import { type AddressFamily, familyOf, type IpAddress } from "../core/flow/address.ts";
import {
  type FloatingLayout,
  type PeerPath,
  partOf,
  sharedWith,
  tunnelTable,
} from "../host/dataplane/floating/layout.ts";
import { isTunnelDevice, type Tunnel, tunnelLinkAddress } from "../host/dataplane/floating/tunnel.ts";
import { sourcePorts } from "../host/dataplane/nft/peer-protocol.ts";
import type { FilteredTunnel } from "../host/dataplane/nft/tunnel-filter.ts";
import { deleteDevice, type NetworkDevice } from "../host/kernel/devices/device.ts";
import { ensureHostAddress } from "../host/kernel/devices/device-address.ts";
import { hasTunnel } from "../host/kernel/devices/tunnel.ts";
import { type FilterSockets, keepTunnelFilter } from "../host/kernel/devices/tunnel-filter.ts";
import { setUpTunnel, tunnelTypeOf } from "../host/kernel/devices/tunnel-kinds.ts";
import { Wireguard, type WireguardKeys, wireguardKeysOf } from "../host/kernel/devices/wireguard.ts";
import type { NetlinkSocket } from "../host/kernel/netlink/netlink.ts";
import { hasNeighbour, replaceNeighbour } from "../host/kernel/routing/neighbour.ts";
import { missingRoutes, type Route, replaceRoute } from "../host/kernel/routing/route.ts";
import { bindingUdpPort } from "../host/kernel/sockets/taken-port.ts";
import { deviceSysctlPath, readSysctl, writeSysctl } from "../host/kernel/sysctl.ts";
import { tunnelAddress } from "./peer-numbers.ts";

type TunnelPath = PeerPath & { readonly tunnel: Tunnel };

const mainTable = 254;
export const secretCharactersMin = 32;

/**
 * Changes nothing if the tunnel is complete.
 * @param devices all devices of this host
 * @throws KernelError, or Error if the file with the secret is unusable
 */
export function keepTunnel(
  socket: NetlinkSocket,
  path: TunnelPath,
  devices: readonly NetworkDevice[],
  keyFile = "",
): void {
  const { device, tunnel, mtu, index } = path;
  const family = familyOf(path.address);
  const isEthernet = tunnel.kind === "vxlan";
  const ends = { local: path.local, remote: path.address, port: tunnel.port, sourcePorts };
  const wanted = {
    ...ends,
    kind: tunnel.kind,
    vni: tunnel.id,
    key: tunnel.id,
    name: device,
    isFiltered: true,
    mtu,
    ...(isEthernet && { linkAddress: tunnelLinkAddress(path) }),
  };
  const linkAddress = tunnelLinkAddress({ local: path.address, address: path.local });
  const neighbour = { device, address: tunnel.nextHop, linkAddress };
  // The lock keeps the kernel from lowering the size for a tunnel that sends fragments.
  const common = { family, kind: "unicast", device, mtu, mtuLocked: true } as const;
  const via = isEthernet ? { via: tunnel.nextHop } : {};
  const route: Route = { ...common, ...via, table: tunnelTable(index), destination: "default" };
  // Without an address, the reverse-path filter drops every packet that arrives.
  const address = tunnelAddress(index);
  const found = devices.find(({ name }) => name === device);
  const isComplete =
    found?.addresses.some((each) => each.address === address) === true &&
    hasTunnel(socket, wanted, tunnelTypeOf(wanted)) &&
    (!isEthernet || hasNeighbour(socket, neighbour)) &&
    missingRoutes(socket, route.table, [route], family).length === 0;
  if (!isComplete) {
    setUpTunnel(socket, wanted);
    ensureHostAddress(socket, device, address);
    if (isEthernet) replaceNeighbour(socket, neighbour);
    replaceRoute(socket, { ...common, table: mainTable, destination: `${tunnel.nextHop}/${family === 4 ? 32 : 128}` });
    replaceRoute(socket, route);
  }
  restrictIpv6(device, family);
  if (tunnel.kind === "wireguard") bindingUdpPort(tunnel.port, () => keepKeys(path, keyFile));
}

/** Opens the tunnels to their peers. Call it when the other rules exist. @throws KernelError, or Error with nft's message */
export function openTunnels(sockets: FilterSockets, layout: FloatingLayout): void {
  const followed = partOf(layout, "followed").peers.map(({ address }) => address);
  const tunnels = layout.peers.flatMap(({ device, local, address, tunnel }): FilteredTunnel[] => {
    if (tunnel === undefined) return [];
    const { kind, port } = tunnel;
    const outer = kind === "wireguard" ? undefined : { kind, port, local, peers: [address] };
    // The rules for resting addresses drop nothing.
    const destinations = followed.includes(address) ? undefined : sharedWith(address, layout.addresses);
    return [{ device, families: [familyOf(address)], destinations, outer }];
  });
  keepTunnelFilter(sockets, "floating", tunnels);
}

/**
 * Turns off router advertisements on a tunnel's device, and all IPv6 on an IPv4 tunnel. The settings vanish with the device, so
 * baton need not restore them.
 */
function restrictIpv6(device: string, family: AddressFamily): void {
  for (const [name, value] of Object.entries({ accept_ra: "0", ...(family === 4 && { disable_ipv6: "1" }) })) {
    const path = deviceSysctlPath(6, device, name);
    if ((readSysctl(path) ?? value) !== value) writeSysctl(path, value);
  }
}

/** Deletes all tunnels to peers except `kept`. The kernel deletes their routes and neighbours. */
export function removeTunnels(
  socket: NetlinkSocket,
  devices: readonly NetworkDevice[],
  kept: readonly PeerPath[],
): void {
  for (const { name } of devices)
    if (isTunnelDevice(name) && !kept.some(({ device }) => device === name)) deleteDevice(socket, name);
}

/** Each host can compute every host's keys from the common secret. */
function keepKeys({ device, local, address, tunnel }: TunnelPath, keyFile: string): void {
  const secret = readFileSync(keyFile, "utf8").trim();
  if (secret.length < secretCharactersMin)
    throw new Error(`${keyFile} has fewer than ${secretCharactersMin} characters`);
  const keysOf = (host: IpAddress): WireguardKeys =>
    wireguardKeysOf(createHmac("sha256", secret).update(host).digest());
  using wireguard = new Wireguard(keysOf(local));
  wireguard.configure({ device, port: tunnel.port, publicKey: keysOf(address).public, endpoint: address });
}
