/** Describes a tunnel through which nothing comes back, with the packets that firewalls must accept for it. */

import type { ChannelKind } from "../../api/policy.ts";
import { familyOf } from "../../flow/address.ts";
import type { Link } from "../../node/state.ts";
import { vxlanPort, wireguardPort } from "../agent/channel-ports.ts";

/** A direct channel has no packets of its own. OpenSSH's connection reports its failures itself. */
const outerPackets: Readonly<Record<ChannelKind, (link: Link) => string | undefined>> = {
  direct: () => undefined,
  ssh: () => undefined,
  vxlan: () => `-p udp --dport ${vxlanPort}`,
  wireguard: ({ id }) => `-p udp --dport ${wireguardPort(id)}`,
  gre: () => "-p 47",
  ipip: (link) => (isOverIpv6(link) ? "-p 41" : "-p 4"),
};

/** Undefined if no firewall can block the link as a whole. */
export function blockedTunnelText(link: Link): string | undefined {
  const packets = outerPackets[link.kind](link);
  if (packets === undefined) return undefined;
  const iptables = isOverIpv6(link) ? "ip6tables" : "iptables";
  return (
    `nothing comes back through the ${link.kind} channel: ${link.peerPrivate} is down, or a firewall drops the channel's ` +
    `packets; to accept them with iptables or ufw, on both hosts run: ${iptables} -I INPUT ${packets} -j ACCEPT`
  );
}

function isOverIpv6({ peerEndpoint, peerPrivate }: Link): boolean {
  return familyOf(peerEndpoint ?? peerPrivate) === 6;
}
