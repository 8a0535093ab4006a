/**
 * The rules for packets that baton leaves alone, so that they fare as they would without it:
 *
 * - those for ports that the configuration leaves out, except the connections of outgoing-rules.ts
 * - those that a host without the address only routes to the holder, as from its containers
 * - those that a router translates for a machine whose replies go to a floating gateway address. The new holder sees both
 *   directions of such a connection, and the old one would see only one.
 */

import { opensConnection, when } from "../nft/matches.ts";
import { oneOf } from "../nft/one-of.ts";
import type { Chain } from "../nft/table-update.ts";
import { leftOut } from "./ports.ts";
import { hops } from "./reports.ts";
import {
  chainOf,
  type FeatureRules,
  fromPeer,
  isKnownFlow,
  isTranslated,
  mark,
  refuse,
  type Scope,
  unmark,
} from "./scope.ts";
import { sharedDevicesSet } from "./sets.ts";

export function portRules(scope: Scope): FeatureRules {
  const { words, layout, addresses, sets } = scope;
  const { saddr, daddr } = words;
  const inbound = leftOut(addresses, daddr, "dport");
  const unlessOutgoing = layout.isFollowing ? `${sets.outgoing.lacks} ` : "";
  const each = (action: string): string[] => inbound.map((match) => `${match} ${unlessOutgoing}${action}`);
  return {
    arriving: each(`${unmark(scope)} accept`),
    untranslated: [...each(`${sets.away.has} ${keepDestination(scope)}`), ...each("accept")],
    routing: each("accept"),
    input: each("accept"),
    search: each("accept"),
    asked: (peer) => each(`${words.ttl} >= ${hops.offered} ${refuse(peer)}`),
    sent: leftOut(addresses, saddr, "sport").map((match) => `${match} accept`),
  };
}

/** While a host drains an IPv4 address, its NAT rules for local addresses still match. */
const keepDestination = ({ words }: Scope): string => `fib daddr type local dnat to ${words.daddr}`;

export function passingRules(scope: Scope): FeatureRules {
  const { words, layout, addresses, sets } = scope;
  if (!layout.isFollowing) return {};
  const idle = addresses.map(({ address }) => address).filter((address) => !layout.served.includes(address));
  const leave = `${unmark(scope)} accept`;
  const isFromElsewhere = `${sets.away.has} fib daddr . iif oif missing`;
  // Clients still arrive on the device of keepalived's `use_vmac` or `use_ipvlan` when its route has left.
  const exceptVirtual = ["macvlan", "ipvlan"].map((kind) => `meta iifkind "${kind}" return`);
  const rules = [
    ...exceptVirtual,
    `${isKnownFlow(words)} return`,
    // The holder would take a higher time to live for one of this host's codes.
    `${words.ttl} > ${hops.probeReturned} ${words.ttl} set ${hops.probeReturned}`,
    ...when(idle.length > 0, `${words.daddr} ${oneOf(idle)} ${leave}`),
    `${opensConnection} ${sets.passing.note}`,
    `${sets.passing.has} ${leave}`,
    // The set may be full, or younger than the connection.
    `${opensConnection} ${leave}`,
    ...when(layout.isTracking, `ct direction original ct status & (snat | dnat) == snat ${leave}`),
    `meta l4proto udp ${leave}`,
    `${words.icmp} type echo-request ${leave}`,
  ];
  const ownClients = {
    name: "own_clients",
    hook: "type nat hook output priority -120",
    rules: [`${sets.away.has} oif != lo ${keepDestination(scope)}`],
  };
  return {
    arriving: [`${isFromElsewhere} jump pass`],
    untranslated: [`${words.ttl} < ${hops.offered} ${isFromElsewhere} jump pass_untranslated`],
    routing: [
      ...scope.peers.map((peer) => `${words.ttl} >= ${hops.probeReturned} ${fromPeer(peer)} ${mark(scope)} accept`),
      `${isFromElsewhere} jump pass`,
    ],
    chains: [
      { name: "pass", rules },
      ...when<Chain>(layout.isTracking, ownClients, {
        name: "pass_untranslated",
        rules: [...exceptVirtual, keepDestination(scope)],
      }),
    ],
  };
}

export function routerRules(scope: Scope): FeatureRules {
  const { layout, peers } = scope;
  if (!layout.isTracking || layout.sharedDevices.length === 0) return {};
  return {
    unclaimed: [`${isTranslated} jump routed`],
    asked: (peer) => [`${isTranslated} jump ${chainOf("routed_for", peer)}`],
    sent: ["snat", "dnat"].map((kind) => `ct status & (snat | dnat) == ${kind} iifname @${sharedDevicesSet} accept`),
    chains: [
      ifRouted(scope, "routed", "accept"),
      ...peers.map((peer) => ifRouted(scope, chainOf("routed_for", peer), refuse(peer))),
    ],
  };
}

/** `fib` reads only the packet, so the packet has the inner machine's address for a moment. */
function ifRouted({ words: { ip, daddr }, layout, floating }: Scope, name: string, verdict: string): Chain {
  // nft 1.0 can't look up a result of `fib` in a named set.
  const devices = oneOf(layout.sharedDevices.map((device) => `"${device}"`));
  const directions = [
    ["original", "reply"],
    ["reply", "original"],
  ];
  const tests = directions.flatMap(([own, other]) => {
    const restore = `${daddr} set ct ${own} ${ip} daddr`;
    return [
      `ct direction ${own} ${daddr} set ct ${other} ${ip} saddr ${daddr} != ${floating} fib daddr oifname ${devices} ${restore} ${verdict}`,
      `ct direction ${own} ${restore}`,
    ];
  });
  // If both addresses are translated, the replies come to this host.
  const masqueraded = [
    "ct status snat ct status dnat return",
    // IPVS translates the destination without setting its status.
    ...when(layout.ipvs !== undefined, "ct status snat ct direction original return"),
  ];
  return { name, rules: ["meta l4proto != { tcp, udp } return", ...masqueraded, ...tests] };
}
