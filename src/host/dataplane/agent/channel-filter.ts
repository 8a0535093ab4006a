/** Lets a channel's tunnel take only what its other end would send through it (invariant D44). */

import { familyOf } from "../../../core/flow/address.ts";
import { type Link, localEndOf } from "../../../core/node/state.ts";
import { channelDeviceName } from "../nft/names.ts";
import { oneOf } from "../nft/one-of.ts";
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
export function dropStrayPackets({ ownedLinks, heldLinks, words }: RuleScope): string[] {
  const from = (links: readonly Link[], rule: string): string[] => {
    const devices = links.filter(isTunnel).map((link) => `"${channelDeviceName(link)}"`);
    return devices.length === 0 ? [] : [`iifname ${oneOf(devices)} ${rule}`];
  };
  return [...from(ownedLinks, `meta l4proto != ${words.icmp} drop`), ...from(heldLinks, "drop")];
}
