/**
 * The rules that check the sources of IPv4 packets where baton has turned the kernel's own checks off. A sysctl applies to a whole
 * device. These rules confine the exception to the peers.
 */

import { when } from "../nft/matches.ts";
import { oneOf } from "../nft/one-of.ts";
import { reportPort } from "../nft/peer-protocol.ts";
import { hops } from "./reports.ts";
import { type FeatureRules, fromPeer, type Scope } from "./scope.ts";

export function sourceRules({ words, layout, peers, floating, sets }: Scope): FeatureRules {
  if (words.family === 6 || layout.relaxed === undefined) return {};
  const { saddr, daddr, ttl } = words;
  const { acceptLocal, looseFilter } = layout.relaxed;
  const on = (devices: readonly string[], rule: string): readonly string[] =>
    when(devices.length > 0, `iifname ${oneOf(devices.map((device) => `"${device}"`))} ${rule}`);
  // A peer that only routes a packet gives it neither a code nor this source.
  const fromPeers = peers.flatMap((peer) => [
    `${fromPeer(peer)} ${ttl} >= ${hops.inquiryAnswered} return`,
    `${fromPeer(peer)} ${saddr} ${floating} return`,
  ]);
  const exemptions = [
    // This also matches the copies that a host gets of its own broadcasts and multicasts.
    "fib saddr . iif oif exists return",
    // With br_netfilter this hook sees frames that the host only bridges.
    `meta iifkind "bridge" ${daddr} != ${floating} fib daddr type != local return`,
    // A source route makes the address look local at a host that drains it.
    `${sets.away.by(saddr).has} return`,
    `${saddr} ${floating} tcp dport ${reportPort} return`,
  ];
  const ownSource = [
    ...exemptions,
    // The peer got these packets from a client.
    `${ttl} { ${hops.askedByOther}, ${hops.offered} } drop`,
    ...fromPeers,
    "drop",
  ];
  const reversePath = [
    ...fromPeers,
    ...exemptions,
    // For hosts with the sysctl `src_valid_mark`.
    "fib saddr . mark . iif oif exists return",
    "drop",
  ];
  return {
    anyRouting: [...on(acceptLocal, "fib saddr type local jump own_source"), ...on(looseFilter, "jump reverse_path")],
    chains: [
      { name: "own_source", rules: ownSource },
      { name: "reverse_path", rules: reversePath },
    ],
  };
}
