/** Chooses the holder through which a draining host replies if it has no working route of its own. */

import { familyOf, type IpAddress } from "../core/flow/address.ts";
import type { FloatingLayout, Peer } from "../host/dataplane/floating/layout.ts";
import { findDevice } from "../host/kernel/devices/device.ts";
import { pathTowards } from "../host/kernel/routing/route.ts";
import { entryOf } from "./draining.ts";
import type { FloatingKernelReader } from "./kernel-reader.ts";
import type { Roles } from "./roles.ts";
import type { ReplyPath } from "./routing.ts";

/** Stands for clients in look-ups of routes. Nothing is sent there. */
const anyClient = { 4: "192.0.2.255", 6: "2001:db8:ffff::" } as Readonly<Record<4 | 6, IpAddress>>;

/** Each server behind NAT takes a routing rule. The holder lets go of the clients of further ones. */
const serversMax = 64;

/** Whether the default route leaves by the peer's device. */
export function facesClients(
  { routes }: FloatingKernelReader,
  { address, device }: Pick<Peer, "address" | "device">,
): boolean {
  return pathTowards(routes, anyClient[familyOf(address)])?.device === findDevice(routes, device)?.index;
}

export class ReplyPaths {
  readonly #kernelReader: FloatingKernelReader;
  /** The devices by which each address's replies left at the last two looks while this host held it. */
  readonly #exits = new Map<IpAddress, readonly (number | undefined)[]>();
  #chosen: readonly ReplyPath[] = [];

  constructor(kernelReader: FloatingKernelReader) {
    this.#kernelReader = kernelReader;
  }

  /** @param doubted the addresses whose direct replies don't seem to reach the clients */
  choose({ addresses, peers }: FloatingLayout, roles: Roles, doubted: ReadonlySet<IpAddress>): readonly ReplyPath[] {
    const kernelReader = this.#kernelReader;
    for (const known of this.#exits.keys()) if (entryOf(known, addresses) === undefined) this.#exits.delete(known);
    const devices = new Map<string, boolean>();
    const isUp = ({ device }: Peer): boolean | undefined => {
      if (!devices.has(device)) devices.set(device, findDevice(kernelReader.routes, device)?.up === true);
      return devices.get(device);
    };
    const earlier = new Map(this.#chosen.map((path) => [path.address, path]));
    const lacksRoute = addresses.length > 0 && pathTowards(kernelReader.routes, anyClient[4]) === undefined;
    this.#chosen = addresses.flatMap(({ address, peers: named }): ReplyPath[] => {
      if (roles.of(address) === "idle") return [];
      const exit = pathTowards(kernelReader.routes, anyClient[familyOf(address)], address)?.device;
      const exits = this.#exits.get(address) ?? [];
      if (kernelReader.holds(address) && !roles.isBypassed(address)) {
        // The mover may remove a route just before it removes the address. The newest device is then wrong, so the previous one is
        // kept too.
        this.#exits.set(address, [...exits.slice(-1), exit]);
        return [];
      }
      const last = earlier.get(address);
      const reachable = peers.filter((peer) => named.includes(peer.address) && isUp(peer));
      const holder =
        reachable.find((peer) => kernelReader.ofPeer("holding", peer.address)?.has(address)) ??
        reachable.find((peer) => peer.address === last?.holder.address) ??
        reachable[0];
      if (holder === undefined || !roles.isDraining(address)) return [];
      const hasOtherExit = exit !== undefined && exits.some((before) => before !== undefined && before !== exit);
      const relays =
        holder.tunnel !== undefined || kernelReader.ofPeer("extended", holder.address)?.has(address) === true;
      const isPreferred =
        last?.isPreferred === true ||
        (relays && kernelReader.passesAnyPort(holder.address) && (hasOtherExit || doubted.has(address)));
      const servers = lacksRoute && familyOf(address) === 4 ? unroutedServers(address, roles, last) : [];
      return [{ address, holder, isPreferred, servers }];
    });
    return this.#chosen;
  }
}

/**
 * The mover may have taken the default route away. `rp_filter` then drops a client's packet for a container, because it looks
 * for a route from the container's address and ignores the mark that replies have.
 */
function unroutedServers(address: IpAddress, roles: Roles, last: ReplyPath | undefined): readonly IpAddress[] {
  const servers = new Set([...(last?.servers ?? []), ...(roles.tally(address)?.innerAddresses ?? [])]);
  return [...servers].slice(0, serversMax);
}
