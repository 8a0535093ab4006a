/**
 * Finds a neighbour's own IPv6 address from its link-local one, which is all that an advertisement shows. The neighbour's multicast
 * groups have the last 24 bits of each of its addresses. A guess counts if it resolves to the neighbour's link-layer address.
 *
 * The search succeeds if the two hosts' addresses differ only in the last 24 bits, if the neighbour's address ends like its
 * link-local one, or if that address is in the neighbour table. It fails with keepalived's `use_vmac`.
 */
import {
  familyOf,
  type IpAddress,
  ipAddressFromBytes,
  ipAddressToBytes,
  isLinkScoped,
} from "../../core/flow/address.ts";
import { buildListenerQuery } from "../../host/dataplane/packets/listener-query.ts";
import { etherTypes } from "../../host/dataplane/packets/neighbour-question.ts";
import type { NetworkDevice } from "../../host/kernel/devices/device.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import { findNeighbour, listNeighbours, resolveNeighbour } from "../../host/kernel/routing/neighbour.ts";
import { parseLinkAddress } from "../../host/kernel/routing/rtnetlink.ts";
import { FrameSocket } from "../../host/kernel/sockets/frame-socket.ts";
import { ListenerReportSocket } from "../../host/kernel/sockets/listener-report-socket.ts";
import type { Clock } from "../../runtime/clock.ts";

export interface Search {
  readonly routes: NetlinkSocket;
  /** The floating addresses, and this host's. */
  readonly excluded: readonly IpAddress[];
  readonly clock: Pick<Clock, "sleep" | "monotonicMs">;
  readonly signal: AbortSignal;
}

const searchMs = 3_000;
const pollMs = 250;
const guessesMax = 64;

/** The addresses that a host with these groups may have beside this host's `own`. Pure. */
export function guessAddresses(
  own: readonly IpAddress[],
  linkLocal: IpAddress,
  groups: readonly IpAddress[],
): IpAddress[] {
  const joined = (start: IpAddress, end: IpAddress, at: number): IpAddress =>
    ipAddressFromBytes(
      Uint8Array.of(...ipAddressToBytes(start).subarray(0, at), ...ipAddressToBytes(end).subarray(at)),
    );
  const solicited = groups.filter((group) => group.startsWith("ff02::1:ff"));
  return own.flatMap((address) => [
    ...solicited.map((group) => joined(address, group, 13)),
    joined(address, linkLocal, 8),
  ]);
}

/** Undefined if the neighbour is not at this device, or if no guess is right. */
export async function findOwnAddress(
  linkLocal: IpAddress,
  device: NetworkDevice,
  { routes, excluded, clock, signal }: Search,
): Promise<IpAddress | undefined> {
  const all = device.addresses.map(({ address }) => address).filter((address) => familyOf(address) === 6);
  const [source, own] = [all.find(isLinkScoped), all.filter((address) => !isLinkScoped(address))];
  if (source === undefined || own.length === 0) return undefined;
  using reports = new ListenerReportSocket(device.index);
  using frames = new FrameSocket();
  const linkAddressOf = (address: IpAddress): string | undefined => {
    const key = { device: device.name, address };
    return resolveNeighbour(routes, key) ? findNeighbour(routes, key, device.index)?.linkAddress : undefined;
  };
  const groups = new Set<IpAddress>();
  for (const endMs = clock.monotonicMs() + searchMs; clock.monotonicMs() < endMs; await clock.sleep(pollMs, signal)) {
    const linkAddress = linkAddressOf(linkLocal);
    if (linkAddress === undefined) continue;
    for (const group of reports.groupsOf(linkLocal)) groups.add(group);
    const payload = buildListenerQuery(source, linkLocal);
    if (groups.size === 0)
      frames.send({ etherType: etherTypes[6], destination: parseLinkAddress(linkAddress), payload }, device.index);
    const known = listNeighbours(routes).filter(
      (one) => one.device === device.index && one.linkAddress === linkAddress,
    );
    const [found] = [...guessAddresses(own, linkLocal, [...groups]), ...known.map(({ address }) => address)]
      .filter((address) => familyOf(address) === 6 && !isLinkScoped(address) && !excluded.includes(address))
      .slice(0, guessesMax)
      .filter((address) => linkAddressOf(address) === linkAddress);
    if (found !== undefined) return found;
  }
  return undefined;
}
