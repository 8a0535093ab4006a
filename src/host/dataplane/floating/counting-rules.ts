/**
 * Keeps the peers' test packets out of the byte counts of this host's UDP flows. Probes and samples are copies of a client's
 * datagram, and connection tracking would count them before the other rules return them.
 */
import { when } from "../nft/matches.ts";
import { hops } from "./reports.ts";
import { type FeatureRules, fromPeer, isKnownFlow, type Scope } from "./scope.ts";

export function countingRules({ words, layout, peers }: Scope): FeatureRules {
  const { ttl } = words;
  const isCopy = `${ttl} { ${hops.probe}, ${hops.sample} }`;
  const rules = [
    `${ttl} != ${hops.probe}-${hops.sample} accept`,
    ...peers.map((peer) => `${isCopy} ${fromPeer(peer)} ${isKnownFlow(words)} notrack`),
  ];
  const chain = { name: "uncounted", hook: "type filter hook prerouting priority raw + 10", rules };
  return { chains: when(layout.countsBytes === true, chain) };
}
