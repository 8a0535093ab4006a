/** Chooses the peers that a node asks about each address. Pure. */
import type { IpAddress } from "../core/flow/address.ts";
import { claimantsMax } from "../host/dataplane/balanced/layout.ts";

export interface ClaimingNode {
  /** Its end of the tunnel. */
  readonly address: IpAddress;
  readonly addresses: readonly IpAddress[];
  readonly claims: readonly IpAddress[];
}

export interface Claimants {
  readonly asked: ReadonlyMap<IpAddress, readonly IpAddress[]>;
  /** The living peers of the addresses that have too many claimants. Nobody is asked about these. */
  readonly crowded: ReadonlyMap<IpAddress, readonly IpAddress[]>;
}

/** Dead peers come last, and don't count towards the limit. The kernel skips them, and counts their lost connections. */
export function chooseClaimants(
  addresses: Iterable<IpAddress>,
  peers: readonly ClaimingNode[],
  claimed: ReadonlySet<IpAddress>,
  dead: ReadonlySet<IpAddress>,
): Claimants {
  const all = new Map(Array.from(addresses, (address): [IpAddress, IpAddress[]] => [address, []]));
  for (const peer of peers) for (const address of new Set(peer.claims)) all.get(address)?.push(peer.address);
  const asked = new Map<IpAddress, IpAddress[]>();
  const crowded = new Map<IpAddress, IpAddress[]>();
  for (const [address, nodes] of all) {
    const living = nodes.sort().filter((node) => !dead.has(node));
    if (living.length + Number(claimed.has(address)) > claimantsMax) crowded.set(address, living);
    else if (nodes.length > 0)
      asked.set(address, [...living, ...nodes.filter((node) => dead.has(node))].slice(0, claimantsMax));
  }
  return { asked, crowded };
}
