/**
 * The rules that test the path to a peer before a move, with packets that meet what clients' packets will meet.
 *
 * The kernel sends an untracked copy of each full-size report to another port. A holder also sends its peers a *sample* twice a
 * second: a copy of a client's packet, which the peer returns after its filters before routing. Samples also tell hosts that
 * both have an address where the clients send.
 */

import type { KernelSet } from "../nft/kernel-set.ts";
import { isFin, when, withinConnection } from "../nft/matches.ts";
import { reportPort } from "../nft/peer-protocol.ts";
import { isOwnReport, isSteady, ownSources } from "./liveness-rules.ts";
import { hops, windows } from "./reports.ts";
import {
  chainOf,
  copyTo,
  type FeatureRules,
  fromPeer,
  isTranslated,
  type RuledPeer,
  type Scope,
  sideCopy,
} from "./scope.ts";

/** No service has this port. */
export const otherPort = 10;

/** Notes that a report of full size has come back, and sends the peer a copy of it for {@link otherPort}. */
export const testAnyPort = (scope: Scope, peer: RuledPeer): string =>
  `${peer.sets.full_size.note} tcp dport set ${otherPort} ${copyTo(scope, peer, hops.probe)} tcp dport set ${reportPort} ${peer.sets.any_port_sent.note}`;

export function pathTestRules(scope: Scope): FeatureRules {
  const { words, layout, peers, sets: host } = scope;
  const { saddr, daddr, ttl } = words;
  const isSample = `${ttl} ${hops.sample}`;
  const giveBack = (peer: RuledPeer): string => `${copyTo(scope, peer, hops.sampleReturned)} drop`;
  const isDue = `${host.sampled.lacks} ${host.away.lacks} iif != lo meta l4proto { tcp, udp } jump sample`;
  const { setCode } = sideCopy(scope, hops.sample);
  return {
    arriving: when(layout.isFollowing, ...peers.map(({ sets }) => `${sets.holding.has} ${isDue}`)),
    unclaimed: [isDue],
    ...(layout.isFollowing ? { leaving: [setCode] } : { handed: [setCode] }),
    fromPeer: (peer) => [
      `${isSample} ${peer.sets.serving.note} ${host.away.lacks} ${host.bypassed.note}`,
      `${isSample} ${layout.isTracking ? `${isTranslated} ` : ""}${giveBack(peer)}`,
      ...when(layout.isTracking, `${isSample} accept`),
      `${ttl} ${hops.sampleReturned} ${countsOf(peer)
        .map(({ forget }) => forget)
        .join(" ")} drop`,
    ],
    untranslated: peers.map((peer) => `${isSample} ${fromPeer(peer)} dnat to ${daddr}`),
    routing: peers.map((peer) => `${isSample} ${fromPeer(peer)} ${giveBack(peer)}`),
    asked: () => [`${ttl} ${hops.checked} ${host.away.lacks} ${host.handed_here.note}`],
    returned: (peer) => [
      `${isOwnReport(scope, peer)} tcp window ${windows.fullSize} jump ${chainOf("test_any_port", peer)}`,
    ],
    probeReturned: (peer) => [
      `${saddr} ${ownSources(scope, peer)} tcp dport ${otherPort} ${peer.sets.any_port.note} drop`,
    ],
    chains: [
      { name: "sample", rules: sample(scope) },
      ...peers.flatMap((peer) => [
        { name: chainOf("count_sample", peer), rules: countSample(peer) },
        {
          name: chainOf("test_any_port", peer),
          rules: [`${peer.sets.any_port_sent.lacks} ${peer.sets.any_port_awaited.note}`, testAnyPort(scope, peer)],
        },
      ]),
    ],
  };
}

const countsOf = ({ sets }: RuledPeer): KernelSet[] => [sets.sample_1, sets.sample_2, sets.sample_3, sets.sample_4];

function sample(scope: Scope): string[] {
  const { words, peers, floating, sets } = scope;
  return [
    `${words.saddr} ${floating} return`,
    `${isFin} return`,
    `${sets.sampled.note} ${sets.addressed.note} ${sets.bypassed.forget} ${sets.handed_here.forget}`,
    ...peers.flatMap((peer) => {
      const takesSamples = `${peer.sets.extended.has} ${isSteady(peer)}`;
      return [
        `${takesSamples} jump ${chainOf("count_sample", peer)}`,
        `${takesSamples} ${sideCopy(scope, hops.sample).sendTo(peer)}`,
      ];
    }),
  ];
}

function countSample(peer: RuledPeer): string[] {
  const counts = countsOf(peer);
  const steps = counts.map(({ note }, at) => [counts[at - 1]?.has ?? [], note].flat().join(" "));
  // A stateful firewall may drop a packet of a connection that it does not know.
  return [`${withinConnection} return`, ...steps.reverse()];
}
