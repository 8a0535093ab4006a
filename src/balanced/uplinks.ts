/**
 * Maintains the path on which a packet that all claimants have refused arrives at its uplink again. Each uplink has a next hop on the
 * tunnel's device, and a tc filter redirects the frames for that hop.
 */
import type { AddressFamily, IpAddress } from "../core/flow/address.ts";
import { type Uplink, uplinkHopOf, uplinkLinkAddress, uplinksMax } from "../host/dataplane/balanced/layout.ts";
import type { Device } from "../host/kernel/devices/device.ts";
import { redirectFrames, removeFrameRedirect } from "../host/kernel/devices/redirect.ts";
import type { NetlinkSocket } from "../host/kernel/netlink/netlink.ts";
import { deleteNeighbour, replaceNeighbour } from "../host/kernel/routing/neighbour.ts";
import { keepNumbers } from "./numbers.ts";

export interface WantedUplinks {
  readonly uplinks: readonly Pick<Device, "name" | "index">[];
  readonly families: readonly AddressFamily[];
}

/** @param present link-layer addresses by next hop @throws KernelError, or RangeError for too many uplinks */
export function keepUplinks(
  socket: NetlinkSocket,
  tunnel: Device,
  { uplinks, families }: WantedUplinks,
  present: ReadonlyMap<IpAddress, string>,
): Uplink[] {
  if (uplinks.length > uplinksMax)
    throw new RangeError(`clients may arrive at ${uplinksMax} interfaces at most, but this node has ${uplinks.length}`);
  const linkAddressAt = (number: number): string | undefined => present.get(uplinkHopOf(4, number));
  const byLink = new Map(uplinks.map((uplink) => [uplinkLinkAddress(uplink.name), uplink]));
  const hopsOf = (number: number): { device: string; address: IpAddress }[] =>
    families.map((family) => ({ device: tunnel.name, address: uplinkHopOf(family, number) }));
  for (let number = 1; number <= uplinksMax; number++) {
    const linkAddress = linkAddressAt(number);
    if (linkAddress === undefined || byLink.has(linkAddress)) continue;
    removeFrameRedirect(socket, tunnel, number);
    for (const hop of hopsOf(number)) deleteNeighbour(socket, hop);
  }
  return Array.from(keepNumbers(byLink, uplinksMax, linkAddressAt), ([{ name, index }, number]) => {
    const linkAddress = uplinkLinkAddress(name);
    redirectFrames(socket, tunnel, { handle: number, linkAddress, targetIndex: index });
    for (const hop of hopsOf(number)) replaceNeighbour(socket, { ...hop, linkAddress });
    return { name, number };
  });
}
