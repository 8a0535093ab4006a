/** Finds the peers with which this host may exchange clients' packets. */

import type { IpAddress } from "../core/flow/address.ts";
import { type FloatingLayout, type Peer, sharedWith } from "../host/dataplane/floating/layout.ts";
import type { FloatingKernelReader } from "./kernel-reader.ts";
import type { Roles } from "./roles.ts";

/** A peer that holds an address or has connections of it, while this host does too. */
export interface BusyPeer {
  readonly peer: Peer;
  readonly address: IpAddress;
}

/** Includes a peer that has paused, and one that has not had the time to answer. */
export function busyPeers(
  kernelReader: FloatingKernelReader,
  { addresses, peers, resting }: Pick<FloatingLayout, "addresses" | "peers" | "resting">,
  roles: Roles,
): BusyPeer[] {
  return peers.flatMap((peer) => {
    const served = sharedWith(peer.address, addresses).filter(
      (address) => roles.of(address) !== "idle" && !resting?.includes(address),
    );
    const idle = served.length === 0 ? undefined : kernelReader.ofPeer("idle", peer.address);
    const others = served.filter((address) => !idle?.has(address));
    if (others.length === 0) return [];
    // A set is missing if another program has just removed the rules. The guard must stay then.
    const alive = (["answering", "survived", "prompt"] as const).map((kind) => kernelReader.ofPeer(kind, peer.address));
    return others
      .filter((address) => alive.some((set) => set?.has(address) !== false))
      .map((address) => ({ peer, address }));
  });
}
