/** The device, routes and sysctls with which a host serves a floating address that it does not hold. */
import { firstPreference } from "../../dataplane/agent/routing.ts";
import { type FloatingLayout, familiesOf } from "../../dataplane/floating/layout.ts";
import { keptMark } from "../../dataplane/nft/mark.ts";
import { addressFamilies, familyOf, type IpAddress } from "../../flow/address.ts";
import { deleteDevice, listDevices, setDeviceUp } from "../../kernel/devices/device.ts";
import { deleteHostAddress, ensureHostAddress } from "../../kernel/devices/device-address.ts";
import { ensureTunnel } from "../../kernel/devices/tunnel.ts";
import type { NetlinkSocket } from "../../kernel/netlink/netlink.ts";
import { deleteLocalRoute, type Route, reconcileRoutes } from "../../kernel/routing/route.ts";
import { reconcileRules } from "../../kernel/routing/rule.ts";
import { deviceSysctlPath, readSysctl, type Sysctl } from "../../kernel/sysctl.ts";

export const copyDevice = "baton-floating";
/** The table before those of the channels. */
const table = 7_000;

type Wanted = Pick<FloatingLayout, "addresses" | "marks">;

/** Changes only what differs. Without addresses it removes everything. */
export function applyRouting(socket: NetlinkSocket, { addresses, marks }: Wanted): void {
  for (const family of addressFamilies) {
    const own = addresses.map(({ address }) => address).filter((address) => familyOf(address) === family);
    const routes = own.map(
      (address): Route => ({
        table,
        destination: `${address}/${family === 4 ? 32 : 128}`,
        kind: "local",
        device: "lo",
      }),
    );
    reconcileRoutes(socket, table, routes, family);
    const rule = { family, preference: firstPreference, mark: keptMark(marks), mask: marks.mask, table };
    reconcileRules(socket, own.length === 0 ? [] : [rule], family);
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
 */
export function floatingSysctls({ addresses, peers }: Pick<FloatingLayout, "addresses" | "peers">): Sysctl[] {
  const paths = [
    "net/ipv4/ip_early_demux",
    "net/ipv4/tcp_early_demux",
    ...peers
      .filter(({ address }) => familyOf(address) === 4)
      .map(({ device }) => deviceSysctlPath(4, device, "accept_local")),
    ...(familiesOf(addresses).includes(6) ? ["net/ipv6/ip_nonlocal_bind"] : []),
  ];
  return [...new Set(paths)].filter((path) => readSysctl(path) !== undefined).map((path) => ({ path, value: "1" }));
}
