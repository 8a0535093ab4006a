/**
 * Rules for bridges that pass their frames to the hooks of IP (`br_netfilter`, which Docker and Kubernetes enable).
 *
 * Such a bridge runs the prerouting hook before it has decided about a frame. If the hook changes the destination to a
 * neighbour on the same bridge, the kernel bridges the frame and does not route it. A bridge sends no frame back through the
 * port on which it has arrived, so the packet would never reach the owner.
 *
 * Therefore a followed packet leaves the prerouting hook with its original destination, and gets the owner's again at the ingress
 * hook of the bridge. There that hook is the later one, and routing follows it.
 */

import type { Link } from "../../../core/node/state.ts";
import type { HookChain, Rule } from "../nft/hook-chains.ts";
import { hasRole } from "../nft/mark.ts";
import { deviceKey } from "../nft/names.ts";
import { proofPort } from "../packets/proof.ts";
import type { RuleScope } from "./rule-scope.ts";

/** After every other program's rules, which must see the owner's address as they do on other devices. */
const lastPriority = 2_147_483_646;

export function bridgeChains(scope: RuleScope): HookChain[] {
  const { saddr, daddr } = scope.words;
  const links = scope.state.links.filter(
    (link) => link.kind === "direct" && !link.ownerEnd && scope.isOnFilteringBridge(link.localPrivate),
  );
  const isFollowed = hasRole(scope.host.marks, "followed");
  const ofFollowed = (some: readonly Link[], rulesOf: (link: Link) => string | string[]): Rule[] =>
    scope.byLink("followed", scope.markKey("followed"), some, rulesOf, `${isFollowed} ${scope.words.isFamily}`);
  const restore = (link: Link): string[] => {
    // Clients may also arrive at another device, where no later hook would translate their packets.
    const isBridged = `iifname "${scope.deviceOf(link.localPrivate)}"`;
    // The answer to a proof is followed too (proof-rules.ts), but it was not sent to the holder's address.
    const isAnswer = `tcp dport ${proofPort} ${saddr} . tcp sport ${scope.table("peer_proofs", link.id)}`;
    const toOwn =
      link.hostAddress === undefined
        ? `${daddr} set ${daddr} map ${scope.table("own_of_served", link.id)}`
        : `${daddr} ${link.peerPrivate} ${daddr} set ${scope.ownOfMark(link.id)}`;
    return [`${isBridged} ${isAnswer} ${daddr} set ${scope.state.probeSource}`, `${isBridged} ${toOwn}`];
  };
  return [
    {
      name: "prerouting_bridged",
      hook: `type filter hook prerouting priority ${lastPriority}`,
      rules: ofFollowed(links, restore),
    },
    ...[...Map.groupBy(links, (link) => scope.deviceOf(link.localPrivate))].map(([device, here]) => ({
      name: `bridged_${deviceKey(device)}`,
      hook: `type filter hook ingress device "${device}" priority raw`,
      rules: ofFollowed(here, (link) => `${daddr} set ${scope.peerOf(link)}`),
    })),
    // If the bridge stops filtering, this host must not reset the owner's connections before the agent has noticed that.
    {
      name: "input_bridged",
      hook: "type filter hook input priority raw",
      rules: ofFollowed(links, () => "drop"),
    },
  ];
}

/** Accepts frames that only pass through a bridge, such as those of its virtual machines. The forward hook sees them, too. */
export function acceptBridged({ host, family }: RuleScope): string[] {
  return (host.filteringBridges ?? [])
    .filter(({ families }) => families.includes(family))
    .map(({ name, linkAddress }) => `iifname "${name}" oifname "${name}" ether daddr != ${linkAddress} accept`);
}
