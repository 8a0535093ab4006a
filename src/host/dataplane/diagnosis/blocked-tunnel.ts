/** Describes a tunnel through which nothing comes back, with the packets that firewalls must accept for it. */

import type { ChannelKind } from "../../../core/api/policy.ts";
import { familyOf } from "../../../core/flow/address.ts";
import type { Link } from "../../../core/node/state.ts";
import { vxlanPort, wireguardPort } from "../agent/channel-ports.ts";

type Outer = { readonly udpPort: number } | { readonly protocol: number };

/** A direct channel has no packets of its own. OpenSSH's connection reports its failures itself. */
const outerPackets: Readonly<Record<ChannelKind, (link: Link) => Outer | undefined>> = {
  direct: () => undefined,
  ssh: () => undefined,
  vxlan: () => ({ udpPort: vxlanPort }),
  wireguard: ({ id }) => ({ udpPort: wireguardPort(id) }),
  gre: () => ({ protocol: 47 }),
  ipip: (link) => ({ protocol: isOverIpv6(link) ? 41 : 4 }),
};

/** Undefined if no firewall can block the link as a whole. */
export function blockedTunnelText(link: Link): string | undefined {
  const outer = outerPackets[link.kind](link);
  if (outer === undefined) return undefined;
  const iptables = isOverIpv6(link) ? "ip6tables" : "iptables";
  const [match, opening] =
    "udpPort" in outer
      ? [`-p udp --dport ${outer.udpPort}`, `port port=${outer.udpPort} protocol=udp`]
      : [`-p ${outer.protocol}`, `protocol value=${outer.protocol}`];
  const peer = link.peerEndpoint ?? link.peerPrivate;
  const richRule = `rule family=ipv${familyOf(peer)} source address=${peer} ${opening} accept`;
  return (
    `nothing comes back through the ${link.kind} channel: ${link.peerPrivate} is down, or a firewall drops the channel's ` +
    `packets; each host must accept them from the other: at the target, with firewalld run  ` +
    `firewall-cmd --add-rich-rule '${richRule}'  and with iptables or ufw run: ` +
    `${iptables} -I INPUT -s ${peer} ${match} -j ACCEPT`
  );
}

function isOverIpv6({ peerEndpoint, peerPrivate }: Link): boolean {
  return familyOf(peerEndpoint ?? peerPrivate) === 6;
}
