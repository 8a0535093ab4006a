/**
 * Keeps the peers' test packets out of the byte counts of this host's flows. Probes, samples and the answers to them are copies
 * of a client's packet, and connection tracking would count them before the other rules return or drop them.
 */
import { when, withinConnection } from "../nft/matches.ts";
import { hops } from "./reports.ts";
import { type FeatureRules, fromPeer, isKnownFlow, type Scope } from "./scope.ts";

export function countingRules({ words, layout, peers, floating }: Scope): FeatureRules {
  const { ttl, daddr } = words;
  const isQuestion = `${ttl} { ${hops.probe}, ${hops.sample} }`;
  // The copy of a flow's first packet stays tracked, because it tests what a stateful firewall does with new flows.
  const copies = [
    `${isQuestion} ${isKnownFlow(words)}`,
    `${isQuestion} ${withinConnection}`,
    `${ttl} { ${hops.probeReturned}, ${hops.sampleReturned} }`,
  ];
  const rules = [
    `${ttl} != ${hops.probeReturned}-${hops.sample} accept`,
    `${daddr} != ${floating} accept`,
    ...peers.flatMap((peer) => copies.map((copy) => `${fromPeer(peer)} ${copy} notrack`)),
  ];
  const chain = { name: "uncounted", hook: "type filter hook prerouting priority raw + 10", rules };
  return { chains: when(layout.countsBytes === true, chain) };
}
