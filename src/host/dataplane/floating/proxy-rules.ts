/**
 * The rules for a transparent proxy, which reaches its servers from its clients' addresses. The servers reply through a floating
 * gateway address, so the new holder gets packets that are not addressed to it. It asks its peers before it routes them.
 */

import { when, withinConnection } from "../nft/matches.ts";
import { isOwnReport } from "./liveness-rules.ts";
import { hops } from "./reports.ts";
import { chainOf, copyTo, type FeatureRules, fromPeer, isTranslated, type RuledPeer, type Scope } from "./scope.ts";
import { sharedDevicesSet } from "./sets.ts";

export function proxyRules(scope: Scope): FeatureRules {
  const { words, layout, peers } = scope;
  if (!layout.isTransparent) return {};
  const { ttl } = words;
  const noteProxy = ({ sets }: RuledPeer): string => `${sets.proxies.has} ${sets.any_port.has} ${sets.proxying.note}`;
  const ask = (peer: RuledPeer): string => `jump ${chainOf("ask_proxy", peer)}`;
  const transit = [
    "socket transparent 1 return",
    ...when(layout.isTracking, `${isTranslated} ${ttl} != ${hops.transit} return`),
    ...peers.flatMap((peer) => {
      const { proxied, unproxied } = peer.sets;
      const isReturned = `${ttl} ${hops.transitReturned} ${fromPeer(peer)}`;
      return [
        `${ttl} ${hops.transit} ${fromPeer(peer)} ${copyTo(scope, peer, hops.transitReturned)} drop`,
        `${isReturned} ${proxied.forget} ${unproxied.note}`,
        // If the set is full, the host routes the packet instead of asking again.
        `${isReturned} ${unproxied.lacks} return`,
      ];
    }),
    `iifname != @${sharedDevicesSet} return`,
    // The peer's rules for the proxy may name the device.
    ...peers.map((peer) => `iifname "${peer.device}" ${ask(peer)}`),
    ...peers.map(ask),
  ];
  return {
    foreign: when(layout.isFollowing, `${withinConnection} fib daddr type unicast jump transit`),
    // The reports of either agent are enough.
    report: (peer) => [`${peer.sets.proxying.has} ${peer.sets.proxies.has} ${peer.sets.proxying.note}`],
    returned: (peer) => [`${isOwnReport(scope, peer)} ${noteProxy(peer)}`],
    chains: [
      { name: "transit", rules: transit },
      ...peers.map((peer) => {
        const { proxying, proxied, unproxied } = peer.sets;
        const rules = [
          `${unproxied.has} ${unproxied.note} return`,
          `${proxying.has} ${proxied.note}`,
          `${proxied.has} ${copyTo(scope, peer, hops.transit)} drop`,
        ];
        return { name: chainOf("ask_proxy", peer), rules };
      }),
    ],
  };
}
