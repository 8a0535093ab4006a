/**
 * The rules that keep a packet from passing a firewall because baton has brought it to another device.
 *
 * A packet that is handed on arrives on the peers' device, which a firewall may trust. So a host *screens* a packet that can open
 * a connection or a flow, unless it has arrived on that device anyway. The packet first passes the host's NAT, routing and
 * firewall as it would without baton. Only then does the host hand it on.
 */

import { when, withinConnection } from "../nft/matches.ts";
import { oneOf } from "../nft/one-of.ts";
import type { Chain } from "../nft/table-update.ts";
import { hops } from "./reports.ts";
import {
  chainOf,
  datagramKey,
  type FeatureRules,
  fromPeer,
  isKnownFlow,
  type RuledPeer,
  restoreMark,
  type Scope,
  stickyAddresses,
  unmark,
} from "./scope.ts";
import { udpSet } from "./sets.ts";

/** These hooks run after any usual firewall. IPVS takes its packets at the priority 98. */
const hooks = {
  input: "type filter hook input priority 1000",
  beforeIpvs: "type filter hook input priority 96",
  forward: "type filter hook forward priority 1000",
} as const;
/** The traffic class of the copies that are made in the forward hook. */
const forwardedCopy = "ba70:1";
const isOffReversePath = "fib saddr . iif oif missing fib saddr oif exists";

export function screeningRules(scope: Scope): FeatureRules {
  const { words, layout } = scope;
  if (!hasLateChains(scope)) return { chains: beforeFirewall(scope) };
  const chains = [...beforeFirewall(scope), ...afterFirewall(scope)];
  if (!layout.isTracking) return { chains };
  return {
    anyRouting: [`${words.ttl} >= ${hops.declined} jump check_translation`],
    leaving: [`meta priority ${forwardedCopy} jump lower_code`],
    chains: [...chains, ...afterFirewallTranslated(scope), ...checkTranslation(scope)],
  };
}

/** These chains cost each packet time. A holder whose clients and idle peers share one device does without them. */
function hasLateChains({ layout, peers }: Scope): boolean {
  return layout.isFollowing || peers.some(({ device }) => layout.sharedDevices.join() !== device);
}

/** The key that the flow had before this host's NAT. */
function originalFlow({ words: { ip } }: Scope): string {
  return `ct original ${ip} daddr . ct original ${ip} saddr . meta l4proto . ct original proto-src . ct original proto-dst`;
}

/**
 * `screen` comes before a search for the owner. `screen_offer` and `screen_stray` get the packets that have found no socket, at a
 * holder and at another host. A packet that no set has room for is not handed on.
 */
function beforeFirewall(scope: Scope): Chain[] {
  const { words, layout, peers, sets } = scope;
  const { daddr, ttl } = words;
  const isElsewhere = ({ device }: RuledPeer): string => `iifname != { "lo", "${device}" }`;
  const isFrom = (peer: RuledPeer): string => `${fromPeer(peer)} ${ttl} != ${hops.askedByOther}`;
  const screen = peers.flatMap((peer) =>
    [peer.sets.idle.lacks, sets.away.has].map(
      (mayAsk) => `${mayAsk} ${daddr} ${peer.shared} jump ${chainOf("screen", peer)}`,
    ),
  );
  const screenFor = (peer: RuledPeer): string[] => [
    "iif lo return",
    `${isFrom(peer)} return`,
    `${isElsewhere(peer)} goto postpone`,
    // The host may refuse such a source from a client, although it takes it from a peer.
    `${isOffReversePath} goto postpone`,
    "fib saddr type local goto postpone",
  ];
  const postpone = [
    `${sets.away.has} ${sets.strays.note}`,
    ...when(
      hasLateChains(scope),
      ...peers.map((peer) => `${isFrom(peer)} ${sets.away.has} drop`),
      // The firewall would otherwise count each datagram of a peer's flow as a new flow.
      `${sets.away.lacks} ${sets.screened.has} ${sets.awaits_search.note} goto search`,
      `${sets.awaits_search.note} accept`,
    ),
    `${sets.away.has} drop`,
    `${restoreMark(scope)}accept`,
  ];
  const offer = [
    ...peers.map((peer) => `${ttl} ${hops.declined}-${hops.returned} ${fromPeer(peer)} return`),
    ...peers.flatMap((peer) =>
      [sets.awaits_offer.note, "accept"].map((step) => `${peer.sets.survived.has} ${isElsewhere(peer)} ${step}`),
    ),
  ];
  const stray = [
    `delete @${udpSet} { ${datagramKey(words)} }`,
    ...peers.map((peer) => `${daddr} ${peer.shared} ${isElsewhere(peer)} goto postpone`),
    "goto search",
  ];
  return [
    { name: "screen", rules: [...screen, "goto search"] },
    ...peers.map((peer) => ({ name: chainOf("screen", peer), rules: screenFor(peer) })),
    { name: "postpone", rules: postpone },
    ...when(layout.isFollowing, { name: "screen_offer", rules: offer }, { name: "screen_stray", rules: stray }),
  ];
}

/** The sets name flows. So they also match a flow's later packets, and those that a peer sends back. */
function skipOthers({ words: { ttl }, peers }: Scope): string[] {
  const asked = `${hops.askedByOther - 1}-${hops.askedByOther}`;
  return [
    `${withinConnection} accept`,
    // Forwarding has lowered the code.
    ...peers.flatMap((peer) => [
      `${fromPeer(peer)} ${ttl} != ${asked} accept`,
      `${fromPeer(peer)} ${ttl} set ${hops.askedByOther}`,
    ]),
  ];
}

function afterFirewall(scope: Scope): Chain[] {
  const { words, layout, peers, floating, sets } = scope;
  const { daddr } = words;
  const sticky = stickyAddresses(scope);
  const entry = [
    `${withinConnection} accept`,
    ...when(layout.isTracking, "ct status dnat goto passed_translated"),
    `${daddr} != ${floating} accept`,
    `${sets.awaits_search.has} goto passed`,
    `${sets.awaits_offer.has} goto passed`,
  ];
  const passed = [
    ...skipOthers(scope),
    `${sets.away.has} ${isKnownFlow(words)} accept`,
    `${sets.away.has} goto search`,
    ...when(layout.isTracking, sets.destinations.note, `${sets.destinations.lacks} accept`),
    `${sets.awaits_search.has} jump passed_search`,
    ...when(layout.isFollowing, ...peers).map(
      (peer) => `${sets.awaits_offer.has} ${daddr} ${peer.shared} jump ${chainOf("offer_to", peer)}`,
    ),
    unmark(scope),
  ];
  const search = [
    `${isKnownFlow(words)} return`,
    // A peer takes any flow of a client with affinity. For a port that is closed here, it must know that it gets an offer.
    ...when(sticky.length > 0, `${daddr} ${oneOf(sticky)} ${sets.awaits_offer.has} return`),
    `meta l4proto udp ${sets.screened.add}`,
    ...when(layout.hasOwnerSets, ...peers).map((peer) => `${peer.sets.owned.has} jump ${chainOf("ask", peer)}`),
    ...peers.map((peer) => `${daddr} ${peer.shared} jump ${chainOf("ask", peer)}`),
  ];
  return [
    { name: "passed_input", hook: hooks.input, rules: entry },
    ...when(layout.ipvs !== undefined, { name: "passed_before_ipvs", hook: hooks.beforeIpvs, rules: entry }),
    { name: "passed", rules: passed },
    { name: "passed_search", rules: search },
  ];
}

/** A packet that the host's NAT has translated has its original destination while the host asks its peers. */
function afterFirewallTranslated(scope: Scope): Chain[] {
  const { words, sets } = scope;
  const { ip, daddr, ttl } = words;
  const setDestination = (address: string, port: string): string[] => [
    `${daddr} set ${address}`,
    ...["tcp", "udp"].map((protocol) => `meta l4proto ${protocol} ${protocol} dport set ${port}`),
  ];
  const isAway = sets.away.by(`ct original ${ip} daddr`).has;
  const rules = (tag: readonly string[]): string[] => [
    "ct direction reply accept",
    `meta l4proto != { tcp, udp } ct state new ${isAway} drop`,
    "meta l4proto != { tcp, udp } accept",
    `meta l4proto { tcp, udp } ${sets.awaits_search.by(originalFlow(scope)).lacks} accept`,
    ...skipOthers(scope),
    // The holder could not tell which destination this host's firewall has accepted.
    `${isAway} ct state new drop`,
    `${isAway} accept`,
    sets.destinations.note,
    `${sets.destinations.lacks} accept`,
    ...setDestination(`ct original ${ip} daddr`, "ct original proto-dst"),
    ...tag,
    "jump passed_search",
    `${unmark(scope)} meta priority ${forwardedCopy} meta priority set none`,
    ...setDestination(`ct reply ${ip} saddr`, "ct reply proto-src"),
  ];
  const codes = [hops.probe, hops.checked, hops.askedByHolder];
  return [
    { name: "passed_translated", rules: rules([]) },
    {
      name: "passed_forward",
      hook: hooks.forward,
      rules: [`${withinConnection} accept`, "ct status dnat goto passed_forwarded"],
    },
    { name: "passed_forwarded", rules: rules([`meta priority set ${forwardedCopy}`]) },
    // `dup` lowers the time to live only in the prerouting and input hooks.
    {
      name: "lower_code",
      rules: ["meta priority set none", ...codes.map((code) => `${ttl} ${code + 1} ${ttl} set ${code} return`)],
    },
  ];
}

/** NAT may give a packet from a peer another destination than the one for which a firewall has accepted it. */
function checkTranslation(scope: Scope): Chain[] {
  const { words, peers, floating, sets } = scope;
  const { ip, ttl } = words;
  const isBack = `${ttl} ${hops.declined}-${hops.returned} meta l4proto { tcp, udp }`;
  const isNew = `${ttl} { ${hops.askedByOther}, ${hops.offered} } ct state new ct status dnat`;
  const rules = [
    `${withinConnection} return`,
    `ct original ${ip} daddr != ${floating} return`,
    ...peers.flatMap((peer) => [
      ...[sets.awaits_search, sets.awaits_offer].map(
        (set) => `${isBack} ${fromPeer(peer)} ${set.by(originalFlow(scope)).has} ${sets.destinations.lacks} drop`,
      ),
      // The peer's firewall has accepted the packet for the host itself, and might not have accepted it for a container.
      `${isNew} ${fromPeer(peer)} ${peer.tunnel === undefined ? `${isOffReversePath} ` : ""}drop`,
    ]),
  ];
  return [{ name: "check_translation", rules }];
}
