/**
 * Lets the holder's firewall judge every packet that could open a connection or flow at another instance (invariant D43).
 *
 * Such a packet gets a mark, and goes on like one for this host: through its NAT, and its input or forward filter. If it passes,
 * an untracked copy enters the channel. The packet itself is dropped before connection tracking confirms its entry.
 */

import { type AddressFamily, familyOf } from "../../../core/flow/address.ts";
import { type Link, type LinkId, localEndOf } from "../../../core/node/state.ts";
import { each, type HookChain, type Rule } from "../nft/hook-chains.ts";
import { packetMark } from "../nft/mark.ts";
import { when, withinConnection } from "../nft/matches.ts";
import { chainFor, setName } from "../nft/names.ts";
import { noteMark, restoreMark } from "./hidden-marks.ts";
import { keepForDeadOwner } from "./holder-rules.ts";
import { candidatesOf } from "./new-flows.ts";
import { mayTranslate } from "./passing-host.ts";
import type { Chain, RuleScope } from "./rule-scope.ts";
import { restorePort } from "./translated-rules.ts";

/** After every firewall, and before the counters of passed-rules.ts. */
const afterFirewalls = 2_147_483_645;
/** IPVS takes its packets from the input hook at the priorities 98 and 99. */
const beforeIpvs = 97;

const markOf = ({ host }: RuleScope, link: LinkId): number => packetMark(host.marks, "opening", link);

/** A packet is `invalid` before connection tracking. Other programs may replace the mark that it gets there. */
export function openingChain(scope: RuleScope, link: Link): Chain {
  const mark = markOf(scope, link.id);
  const rules = [
    ...keepForDeadOwner(scope, link),
    // It opens nothing, and this host's firewall has not seen the request.
    `${scope.words.icmp} type echo-reply goto ${scope.chain("follow_link", link.id)}`,
    `ct state invalid ${noteMark(scope, mark)}`,
    `${scope.setMark(mark)} accept`,
  ];
  return { name: scope.chain("opening_link", link.id), rules };
}

/** Prerouting, after the priority mangle. */
export function markOpeningAgain(scope: RuleScope): Rule[] {
  return each("marked", scope.followedLinks, ({ id }) => restoreMark(scope, markOf(scope, id)));
}

/** The copy starts towards the loopback device, so an output filter takes it for a local packet. */
export function copyOpeningChains(scope: RuleScope, family: AddressFamily): HookChain[] {
  const links = scope.followedLinks.filter(({ localPrivate }) => familyOf(localPrivate) === family);
  if (links.length === 0) return [];
  const rules = each("opening", links, ({ id }) => `${scope.hasMark(markOf(scope, id))} goto ${scope.chain("opening_link", id)}`);
  const chain = (name: string, hook: string, priority: number): HookChain => ({
    name,
    hook: `type filter hook ${hook} priority ${priority}`,
    rules,
  });
  const hasIpvs = (scope.host.passing?.virtualServices ?? []).length > 0;
  return [
    hasIpvs ? chain("input_ipvs", "input", beforeIpvs) : chain("input", "input", afterFirewalls),
    ...(mayTranslate(scope) ? [chain("forward", "forward", afterFirewalls)] : []),
    ...links.map((link) => ({
      name: scope.chain("opening_link", link.id),
      rules: [`iifname "lo" accept`, ...restorePort("ct status dnat", "dport"), `dup to ${localEndOf(link)} drop`],
    })),
  ];
}

/**
 * The kernel picks up a connection from a segment that it does not know. If the holder passes that segment on, it sends a copy
 * too, so that scans and the owner's connections leave no entries. A chain for NAT sees only the first packet of an entry.
 */
export function copyUnknownChains(scope: RuleScope, family: AddressFamily): readonly HookChain[] {
  const links = scope.followedLinks.filter(({ localPrivate }) => familyOf(localPrivate) === family);
  const rules = each("followed", links, (link) => {
    const isPassedOn = `${withinConnection} ${scope.hasMark(packetMark(scope.host.marks, "followed", link.id))}`;
    return `${isPassedOn} ${scope.setMark(markOf(scope, link.id))} dup to ${localEndOf(link)} drop`;
  });
  return when(rules.length > 0, { name: "picked_up", hook: "type nat hook prerouting priority dstnat - 30", rules });
}

/**
 * Output. The new mark and destination make the kernel route the copy again. Its class keeps it out of the counters that
 * test the forward filter. With `fwmark_reflect` a firewall's refusal has the mark too, but a local source.
 */
export function routeOpeningCopies(scope: RuleScope): Rule[] {
  return each("opening", scope.followedLinks, ({ id, localPrivate, peerPrivate }) => {
    const candidates = scope.addressesAt(localPrivate).flatMap(candidatesOf);
    const mark = markOf(scope, id);
    const follow = `${scope.setMark(packetMark(scope.host.marks, "followed", id))} ${scope.words.daddr} set ${peerPrivate}`;
    const isCopy = `${scope.hasMark(mark)} fib saddr type != local`;
    const release = `${isCopy} delete ${scope.set(setName.ofLink("own_syn", id))} { ${scope.words.inbound} }`;
    const getsOffers = candidates.some((to) => to !== "relay" && to.link === id);
    return [...(getsOffers ? [release] : []), `${isCopy} ${noteMark(scope, mark)} ${follow} accept`];
  });
}
