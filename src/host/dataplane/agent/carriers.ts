/** Lets the direct links to one holder share a route. An owner's reply keeps its address, so its mark need not name its link. */
import { familyOf, type IpAddress } from "../../../core/flow/address.ts";
import { type Link, type LinkId, localEndOf } from "../../../core/node/state.ts";
import { packetMark } from "../nft/mark.ts";
import type { RuleScope } from "./rule-scope.ts";

/** For each direct link at which this host is the owner, the link whose mark and routing table its packets use. */
export function carriersOf(
  links: readonly Link[],
  { deviceOf }: { readonly deviceOf: ReadonlyMap<IpAddress, string> },
): ReadonlyMap<LinkId, Link> {
  const ways = Map.groupBy(
    links.filter(({ ownerEnd, kind }) => ownerEnd && kind === "direct"),
    (link) =>
      [
        link.peer,
        link.peerLinkAddress,
        familyOf(link.localPrivate),
        deviceOf.get(localEndOf(link)),
        link.pathMtu,
      ].join(),
  );
  return new Map(
    [...ways.values()].flatMap((same) => {
      const first = same.reduce((one, other) => (other.id < one.id ? other : one));
      return same.map(({ id }) => [id, first] as const);
    }),
  );
}

/**
 * Owner: rules that give the packets that `match` selects the mark that routes them into the link's channel. `own` is the field
 * with the own address. `match` must not test baton's bits of the mark. `rest` ends the last rule.
 */
export function markEgress(scope: RuleScope, link: LinkId, own: string, match = "", rest = ""): string[] {
  const carrier = scope.grouping.carriers.get(link);
  const statements =
    carrier === undefined
      ? scope.markAs("egress", link, own)
      : [scope.setMark(packetMark(scope.host.marks, "egress", carrier.id))];
  return statements.map((statement, at) => `${match} ${statement} ${at === statements.length - 1 ? rest : ""}`.trim());
}
