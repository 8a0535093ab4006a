/** Decides which removed addresses and peers keep their rules. Pure. */
import type { IpAddress } from "../core/flow/address.ts";
import type { FloatingAddress } from "../host/dataplane/floating/layout.ts";
import type { Role } from "../host/dataplane/floating/reports.ts";

type Addresses = readonly FloatingAddress[];

export interface Usage {
  roleOf(address: IpAddress): Role;
  /** A neighbour still sends to this host, which does not hold the address. */
  isStillAddressed(address: IpAddress): boolean;
  /** The peer is alive, and may hold the address or have connections of it. */
  isActive(address: IpAddress, peer: IpAddress): boolean;
}

/** Loops over one list look up each of its addresses in another. A list is replaced, and never changed. */
const indexes = new WeakMap<Addresses, ReadonlyMap<IpAddress, FloatingAddress>>();

export function entryOf(address: IpAddress, addresses: Addresses): FloatingAddress | undefined {
  const index = indexes.get(addresses) ?? new Map(addresses.map((each) => [each.address, each] as const).reverse());
  indexes.set(addresses, index);
  return index.get(address);
}

/** The wanted entries with their settings, and the addresses and peers that only `earlier` has. */
export function union(wanted: Addresses, earlier: Addresses): FloatingAddress[] {
  return [
    ...wanted.map((entry) => ({
      ...entry,
      peers: [...new Set([...entry.peers, ...(entryOf(entry.address, earlier)?.peers ?? [])])],
    })),
    ...earlier.filter(({ address }) => entryOf(address, wanted) === undefined),
  ];
}

/** A removed address keeps all its peers, because it may move again while it drains. */
export function stillNeeded(wanted: Addresses, served: Addresses, usage: Usage): FloatingAddress[] {
  return served.flatMap((entry) => {
    const { address, peers } = entry;
    const role = usage.roleOf(address);
    const isUsed = (peer: IpAddress): boolean =>
      (role !== "idle" || usage.isStillAddressed(address)) && usage.isActive(address, peer);
    const kept = entryOf(address, wanted)?.peers;
    if (kept === undefined) return role === "draining" || peers.some(isUsed) ? [entry] : [];
    return [{ ...entry, peers: peers.filter((peer) => kept.includes(peer) || isUsed(peer)) }];
  });
}

/** One sentence for each removed address or peer that still has rules. */
export function describeDrains(wanted: Addresses, served: Addresses): string[] {
  return served
    .flatMap(({ address, peers }): string[] => {
      const kept = entryOf(address, wanted)?.peers;
      if (kept === undefined) return [address];
      return peers.filter((peer) => !kept.includes(peer)).map((peer) => `The peer ${peer} of ${address}`);
    })
    .map((what) => `${what} is removed, and keeps its rules while connections may need them.`);
}
