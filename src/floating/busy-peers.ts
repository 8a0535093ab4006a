/** Finds the peers to which this host may hand on many packets. */

import { familyOf } from "../core/flow/address.ts";
import { canTakeFastPath } from "../host/dataplane/floating/fast-path.ts";
import { type FloatingLayout, type Peer, peerSet, sharedWith } from "../host/dataplane/floating/layout.ts";
import type { Census } from "./census.ts";
import type { Roles } from "./roles.ts";

/** The living peers on a common segment that may have connections of an address which this host holds. */
export function busyPeers(census: Census, { addresses, peers }: FloatingLayout, roles: Roles): Peer[] {
  return peers.filter(canTakeFastPath).filter(({ address: peer }) => {
    const held = sharedWith(peer, addresses).filter((address) => roles.of(address) === "holder");
    if (held.length === 0) return false;
    const [idle, answering] = (["idle", "answering"] as const).map((kind) =>
      census.addressesIn(familyOf(peer), peerSet(kind, peer)),
    );
    return held.some((address) => answering?.has(address) && !idle?.has(address));
  });
}
