/** Lets a channel's tunnel take only what its other end would send through it (invariant D44). */

import { familyOf } from "../../../core/flow/address.ts";
import { type Link, localEndOf } from "../../../core/node/state.ts";
import { each, type Rule } from "../nft/hook-chains.ts";
import { channelDeviceName } from "../nft/names.ts";
import type { FilteredTunnel, OuterPackets } from "../nft/tunnel-filter.ts";
import { vxlanPort } from "./channel-ports.ts";
import type { RuleScope } from "./rule-scope.ts";

const isTunnel = ({ kind }: Link): boolean => kind !== "direct";

export function filteredTunnels(links: readonly Link[]): FilteredTunnel[] {
  return links.filter(isTunnel).map((link) => ({
    device: channelDeviceName(link),
    families: [familyOf(link.localPrivate)],
    destinations: link.ownerEnd ? [link.localPrivate] : undefined,
    outer: outerPackets(link),
  }));
}

function outerPackets(link: Link): OuterPackets | undefined {
  const { kind } = link;
  const ends = { local: localEndOf(link), peers: [link.peerPrivate] };
  if (kind === "vxlan") return { ...ends, kind, port: vxlanPort };
  return kind === "gre" || kind === "ipip" ? { ...ends, kind } : undefined;
}

/** Prerouting, after the rules that take the channels' packets. An owner also gets ICMP errors of routers in the fabric. */
export function dropStrayPackets(scope: RuleScope): Rule[] {
  return each(
    "stray",
    scope.state.links.filter(isTunnel),
    (link) => `${scope.fromPeer(link)} ${link.ownerEnd ? `meta l4proto != ${scope.words.icmp} ` : ""}drop`,
  );
}
