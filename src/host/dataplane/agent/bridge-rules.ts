/**
 * Rules for bridges that pass their frames to the hooks of IP (`br_netfilter`, which Docker and Kubernetes enable).
 *
 * Such a bridge runs the prerouting hook before it has decided about a frame. If the hook changes the destination to a
 * neighbour on the same bridge, the kernel bridges the frame and does not route it. A bridge sends no frame back through the
 * port on which it has arrived, so the packet would never reach the owner.
 *
 * Therefore a followed packet leaves the prerouting hook with the holder's address, and gets the owner's again at the ingress
 * hook of the bridge. There that hook is the later one, and routing follows it.
 */
import type { Link } from "../../../core/node/state.ts";
import { packetMark } from "../nft/mark.ts";
import { deviceKey } from "../nft/names.ts";
import type { Chain, RuleScope } from "./rule-scope.ts";

/** After every other program's rules, which must see the owner's address as they do on other devices. */
const lastPriority = 2_147_483_646;

export function bridgeChains(scope: RuleScope): Chain[] {
  const { daddr } = scope.words;
  const links = scope.state.links.filter(
    (link) => link.kind === "direct" && !link.ownerEnd && scope.isOnFilteringBridge(link.localPrivate),
  );
  const isFollowed = ({ id }: Link): string => scope.hasMark(packetMark(scope.host.marks, "followed", id));
  const translate = (link: Link, from: string, to: string) => `${isFollowed(link)} ${daddr} ${from} ${daddr} set ${to}`;
  return [
    {
      name: "prerouting_bridged",
      hook: `type filter hook prerouting priority ${lastPriority}`,
      rules: links.map((link) => translate(link, link.peerPrivate, link.localPrivate)),
    },
    ...[...Map.groupBy(links, (link) => scope.deviceOf(link.localPrivate))].map(([device, here]) => ({
      name: `bridged_${deviceKey(device)}`,
      hook: `type filter hook ingress device "${device}" priority raw`,
      rules: here.map((link) => translate(link, link.localPrivate, link.peerPrivate)),
    })),
    // If the bridge stops filtering, this host must not reset the owner's connections before the agent has noticed that.
    {
      name: "input_bridged",
      hook: "type filter hook input priority raw",
      rules: links.map((link) => `${isFollowed(link)} drop`),
    },
  ];
}

/** Accepts frames that only pass through a bridge, such as those of its virtual machines. The forward hook sees them, too. */
export function acceptBridged({ host, family }: RuleScope): string[] {
  return (host.filteringBridges ?? [])
    .filter(({ families }) => families.includes(family))
    .map(({ name, linkAddress }) => `iifname "${name}" oifname "${name}" ether daddr != ${linkAddress} accept`);
}
