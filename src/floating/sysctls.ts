/** The sysctls with which a host serves a floating address that it does not hold. */
import { familyOf, type IpAddress } from "../core/flow/address.ts";
import { type FloatingLayout, familiesOf, type Peer, type RelaxedDevices } from "../host/dataplane/floating/layout.ts";
import { sourceRouteSysctls } from "../host/kernel/routing/source-routes.ts";
import { deviceSysctlPath, readSysctl, type SavedSysctls, type Sysctl } from "../host/kernel/sysctl.ts";

const exists = ({ path }: Sysctl): boolean => readSysctl(path) !== undefined;

/**
 * - early demultiplexing: the rules learn from it whether a packet has a socket
 * - `ip_nonlocal_bind`: a UDP server may name the address as its source after the move
 * - `arp_announce`: only while the host serves an IPv4 address that has `left`. A gateway may answer no other sender than a
 *   holder's floating address.
 */
export function floatingSysctls(
  { addresses }: Pick<FloatingLayout, "addresses">,
  left: readonly IpAddress[],
): Sysctl[] {
  if (addresses.length === 0) return [];
  const on = [
    "net/ipv4/ip_early_demux",
    "net/ipv4/tcp_early_demux",
    ...(familiesOf(addresses).includes(6) ? ["net/ipv6/ip_nonlocal_bind"] : []),
  ];
  return [
    ...on.map((path) => ({ path, value: "1" })),
    ...(left.some((address) => familyOf(address) === 4) ? sourceRouteSysctls : []),
  ].filter(exists);
}

/**
 * The peers' devices on which the kernel would drop packets that baton needs.
 * - `accept_local`: a holder gets packets from its own address, as answers to connections that it opened before the move
 * - a strict `rp_filter`: in a tunnel, and if `isOffPath` says that routes to clients may use another device
 */
export function devicesToRelax(
  peers: readonly Peer[],
  sysctls: Pick<SavedSysctls, "originalValue">,
  isOffPath: (peer: Peer) => boolean,
): RelaxedDevices {
  // The kernel takes the higher of the two values.
  const settingOf = ({ device }: Peer, name: string): number =>
    Math.max(...["all", device].map((each) => Number(sysctls.originalValue(deviceSysctlPath(4, each, name)))));
  const devicesWith = (test: (peer: Peer) => boolean): string[] => [
    ...new Set(peers.filter((peer) => familyOf(peer.address) === 4 && test(peer)).map(({ device }) => device)),
  ];
  return {
    acceptLocal: devicesWith((peer) => settingOf(peer, "accept_local") === 0),
    looseFilter: devicesWith(
      (peer) => peer.tunnel !== undefined || (settingOf(peer, "rp_filter") === 1 && isOffPath(peer)),
    ),
  };
}

export function relaxingSysctls({ acceptLocal, looseFilter }: RelaxedDevices): Sysctl[] {
  return [
    ...acceptLocal.map((device) => ({ path: deviceSysctlPath(4, device, "accept_local"), value: "1" })),
    ...looseFilter.map((device) => ({ path: deviceSysctlPath(4, device, "rp_filter"), value: "2" })),
  ].filter(exists);
}
