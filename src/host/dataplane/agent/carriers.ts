/** Lets the direct links to one holder share a route. An owner's reply keeps its address, so its mark need not name its link. */
import { familyOf, type IpAddress } from "../../../core/flow/address.ts";
import { type Link, type LinkId, localEndOf } from "../../../core/node/state.ts";

/** For each direct link at which this host is the owner, the link whose mark and routing table its packets use. */
export function carriersOf(
  links: readonly Link[],
  { deviceOf }: { readonly deviceOf: ReadonlyMap<IpAddress, string> },
): ReadonlyMap<LinkId, Link> {
  const ways = Map.groupBy(
    links.filter(({ ownerEnd, kind }) => ownerEnd && kind === "direct"),
    (link) =>
      [link.peer, link.peerLinkAddress, familyOf(link.localPrivate), deviceOf.get(localEndOf(link)), link.pathMtu].join(),
  );
  return new Map(
    [...ways.values()].flatMap((same) => {
      const first = same.reduce((one, other) => (other.id < one.id ? other : one));
      return same.map(({ id }) => [id, first] as const);
    }),
  );
}
