/**
 * Finds a neighbour's own IPv6 address from its link-local one, which is all that an advertisement shows. The neighbour's multicast
 * groups have the last 24 bits of each of its addresses. A guess counts if it resolves to the neighbour's link-layer address.
 *
 * The search succeeds if the two hosts' addresses differ only in the last 24 bits, if the neighbour's address ends like its
 * link-local one, or if that address is in the neighbour table. It fails with keepalived's `use_vmac`.
 *
 * If the neighbour advertises in IPv4, an echo request finds its link-local address first. If it advertises in IPv6, only the
 * neighbour table can show its IPv4 address.
 */
import {
  type AddressFamily,
  familyOf,
  type IpAddress,
  ipAddressFromBytes,
  ipAddressToBytes,
  isLinkScoped,
} from "../../core/flow/address.ts";
import { buildListenerQuery } from "../../host/dataplane/packets/listener-query.ts";
import { etherTypes } from "../../host/dataplane/packets/neighbour-question.ts";
import { buildIcmpv6Packet } from "../../host/dataplane/packets/packet.ts";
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
const allNodes = "ff02::1" as IpAddress;
const echoRequest = 128;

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

/**
 * Undefined if the neighbour is not at this device, or if no guess is right.
 * @param sender the address from which the neighbour advertises
 */
export async function findOwnAddress(
  sender: IpAddress,
  family: AddressFamily,
  device: NetworkDevice,
  { routes, excluded, clock, signal }: Search,
): Promise<IpAddress | undefined> {
  const all = device.addresses.map(({ address }) => address).filter((address) => familyOf(address) === family);
  const [source, own] = [all.find(isLinkScoped), all.filter((address) => !isLinkScoped(address))];
  if (own.length === 0) return undefined;
  using reports = new ListenerReportSocket(device.index);
  using frames = new FrameSocket();
  const linkAddressOf = (address: IpAddress): string | undefined => {
    const key = { device: device.name, address };
    return resolveNeighbour(routes, key) ? findNeighbour(routes, key, device.index)?.linkAddress : undefined;
  };
  const groups = new Set<IpAddress>();
  for (const endMs = clock.monotonicMs() + searchMs; clock.monotonicMs() < endMs; await clock.sleep(pollMs, signal)) {
    const linkAddress = linkAddressOf(sender);
    if (linkAddress === undefined) continue;
    const known = listNeighbours(routes)
      .filter((one) => one.device === device.index && one.linkAddress === linkAddress)
      .map(({ address }) => address);
    const linkLocal = [sender, ...known].find((address) => familyOf(address) === 6 && isLinkScoped(address));
    if (linkLocal !== undefined) for (const group of reports.groupsOf(linkLocal)) groups.add(group);
    if (family === 6 && source !== undefined && groups.size === 0) {
      const payload = linkLocal === undefined ? buildEchoToAll(source) : buildListenerQuery(source, linkLocal);
      frames.send({ etherType: etherTypes[6], destination: parseLinkAddress(linkAddress), payload }, device.index);
    }
    const guesses = family === 6 && linkLocal !== undefined ? guessAddresses(own, linkLocal, [...groups]) : [];
    const [found] = [...guesses, ...known]
      .filter((address) => familyOf(address) === family && !isLinkScoped(address) && !excluded.includes(address))
      .slice(0, guessesMax)
      .filter((address) => linkAddressOf(address) === linkAddress);
    if (found !== undefined) return found;
  }
  return undefined;
}

/** Before the neighbour answers this request, it asks for this host. That puts its link-local address into the neighbour table. */
function buildEchoToAll(source: IpAddress): Uint8Array {
  return buildIcmpv6Packet(
    { source, destination: allNodes, timeToLive: 1 },
    Uint8Array.of(echoRequest, ...new Uint8Array(7)),
  );
}
