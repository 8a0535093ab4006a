/**
 * Lets the holder's firewall judge every packet that could open a connection or flow at another instance (invariant D43).
 *
 * Such a packet gets a mark, and goes on like one for this host: through its NAT, and its input or forward filter. If it passes,
 * an untracked copy enters the channel. The packet itself is dropped before connection tracking confirms its entry.
 */

import { type AddressFamily, familyOf } from "../../../core/flow/address.ts";
import type { Link } from "../../../core/node/state.ts";
import type { HookChain, Rule } from "../nft/hook-chains.ts";
import { classOfMark, copyClass, packetMark, setRole } from "../nft/mark.ts";
import { when, withinConnection } from "../nft/matches.ts";
import { setName } from "../nft/names.ts";
import { keepForDeadOwner } from "./holder-rules.ts";
import { idField } from "./link-tables.ts";
import { candidatesOf } from "./new-flows.ts";
import { mayTranslate } from "./passing-host.ts";
import type { Chain, RuleScope } from "./rule-scope.ts";
import { restorePort } from "./translated-rules.ts";

/** After every firewall, and before the counters of passed-rules.ts. */
const afterFirewalls = 2_147_483_645;
/** IPVS takes its packets from the input hook at the priorities 98 and 99. */
const beforeIpvs = 97;

const classOf = ({ host: { marks } }: RuleScope, link: number): string =>
  classOfMark(marks, packetMark(marks, "opening", link));

/**
 * For packets to the own address. A packet is `invalid` before connection tracking. Other programs may replace the mark that it
 * gets there, so its class stands for the mark.
 */
export function openingChain(scope: RuleScope, link: Link): Chain {
  const { daddr, icmp } = scope.words;
  const [identify, mark] = scope.markAs("opening", link.id, daddr);
  const note = `meta priority set ${idField(scope.host.marks)} map ${scope.table("opening_class_of_id", link.id)}`;
  const rules = [
    ...keepForDeadOwner(scope, link),
    // It opens nothing, and this host's firewall has not seen the request.
    `${icmp} type echo-reply goto ${scope.chain("follow_link", link.id)}`,
    identify,
    `${mark} ct state invalid ${note}`,
    "accept",
  ];
  return { name: scope.chain("opening_link", link.id), rules };
}

/** Prerouting, after the priority mangle. */
export function markOpeningAgain(scope: RuleScope): Rule[] {
  const key = { field: "meta priority", type: "classid", keyOf: ({ id }: Link) => classOf(scope, id) };
  const restore = ({ id }: Link): string[] => {
    const [identify, mark] = scope.markAs("opening", id, scope.words.daddr);
    return [`meta priority set none ${identify}`, `${mark} accept`];
  };
  return scope.byLink("marked", key, scope.followedLinks, restore, "meta priority != none");
}

/** The mark has the link's id. */
function copyToHost(scope: RuleScope, { id, hostAddress }: Link): string {
  return `dup to ${hostAddress ?? scope.ownOfMark(id)} drop`;
}

/** The copy starts towards the loopback device, so an output filter takes it for a local packet. */
export function copyOpeningChains(scope: RuleScope, family: AddressFamily): HookChain[] {
  const links = scope.followedLinks.filter(({ localPrivate }) => familyOf(localPrivate) === family);
  if (links.length === 0) return [];
  const rules = scope.byLink("opening", scope.markKey("opening"), links, (link) => [
    `iifname "lo" accept`,
    ...restorePort("ct status dnat", "dport"),
    copyToHost(scope, link),
  ]);
  const chain = (name: string, hook: string, priority: number): HookChain => ({
    name,
    hook: `type filter hook ${hook} priority ${priority}`,
    rules,
  });
  const hasIpvs = (scope.host.passing?.virtualServices ?? []).length > 0;
  return [
    hasIpvs ? chain("input_ipvs", "input", beforeIpvs) : chain("input", "input", afterFirewalls),
    ...(mayTranslate(scope) ? [chain("forward", "forward", afterFirewalls)] : []),
  ];
}

/**
 * The kernel picks up a connection from a segment that it does not know. If the holder passes that segment on, it sends a copy
 * too, so that scans and the owner's connections leave no entries. A chain for NAT sees only the first packet of an entry.
 */
export function copyUnknownChains(scope: RuleScope, family: AddressFamily): readonly HookChain[] {
  const links = scope.followedLinks.filter(({ localPrivate }) => familyOf(localPrivate) === family);
  const copy = (link: Link): string => `${setRole(scope.host.marks, "opening")} ${copyToHost(scope, link)}`;
  const rules = scope.byLink("followed", scope.markKey("followed"), links, copy, withinConnection);
  return when(rules.length > 0, { name: "picked_up", hook: "type nat hook prerouting priority dstnat - 30", rules });
}

/**
 * Output. The new mark and destination make the kernel route the copy again. Its class keeps it out of the counters that
 * test the forward filter. With `fwmark_reflect` a firewall's refusal has the mark too, but a local source.
 */
export function routeOpeningCopies(scope: RuleScope): Rule[] {
  const { daddr, flowIn } = scope.words;
  return scope.byLink("opening", scope.markKey("opening"), scope.followedLinks, (link) => {
    const { id, localPrivate } = link;
    const candidates = scope.addressesAt(localPrivate).flatMap(candidatesOf);
    const getsOffers = candidates.some((to) => to !== "relay" && to.link === id);
    const release = `${daddr} set ${scope.ownOfMark(id)} delete ${scope.set(setName.ofLink("own_syn", id))} { ${flowIn} }`;
    const follow = `${setRole(scope.host.marks, "followed")} ${daddr} set ${scope.peerOf(link)}`;
    return [
      "fib saddr type local return",
      ...when(getsOffers, release),
      `meta priority set ${copyClass(scope.host.marks)} ${follow} accept`,
    ];
  });
}
