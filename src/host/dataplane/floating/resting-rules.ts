/**
 * The rules for addresses that rest. They note and return the peers' test packets, and apply to no packet from a client.
 * They need no routing rule and no sysctl, and other packets meet one comparison.
 */
import type { Chain } from "../nft/table-update.ts";
import { restingIpvsChains } from "./ipvs-rules.ts";
import { answered, isOwnReport, noteEcho, noteReport, ownSources } from "./liveness-rules.ts";
import { otherPort, testAnyPort } from "./path-test-rules.ts";
import { isReport } from "./peer-rules.ts";
import { hops, windows } from "./reports.ts";
import { chainOf, copyTo, fromPeer, type RuledPeer, type Scope } from "./scope.ts";

export function restingChains(scope: Scope): Chain[] {
  const { words, peers, floating } = scope;
  const { ttl, daddr } = words;
  return [
    {
      name: "resting",
      // This chain runs before that of the followed addresses, which drops everything else that arrives through a tunnel.
      hook: "type filter hook prerouting priority mangle - 2",
      rules: [`${ttl} >= ${hops.probeReturned} ${daddr} ${floating} goto resting_peers`],
    },
    {
      name: "resting_peers",
      rules: [
        ...peers.map((peer) => `${fromPeer(peer)} jump ${chainOf("resting", peer)}`),
        `${ttl} ${hops.askedByHolder} ${isReport} drop`,
      ],
    },
    ...restingIpvsChains(scope),
    ...peers.flatMap((peer) => [
      { name: chainOf("resting", peer), rules: answer(scope, peer) },
      { name: chainOf("resting_report", peer), rules: noteReport(scope, peer) },
    ]),
  ];
}

function answer(scope: Scope, peer: RuledPeer): string[] {
  const { ttl, saddr } = scope.words;
  const isBack = `${ttl} ${hops.returned} ${isOwnReport(scope, peer)}`;
  const giveBack = (code: number): string => `${copyTo(scope, peer, code)} drop`;
  return [
    `${ttl} ${hops.askedByHolder} ${isReport} jump ${chainOf("resting_report", peer)}`,
    `${ttl} ${hops.askedByHolder} ${isReport} ${giveBack(hops.returned)}`,
    `${isBack} ${answered(peer)} ${peer.sets.asking.note} ${noteEcho(peer)}`,
    `${isBack} tcp window ${windows.fullSize} ${testAnyPort(scope, peer)} drop`,
    `${isBack} drop`,
    `${ttl} ${hops.probe} tcp dport ${otherPort} ${giveBack(hops.probeReturned)}`,
    `${ttl} ${hops.probeReturned} ${saddr} ${ownSources(scope, peer)} tcp dport ${otherPort} ${peer.sets.any_port.note} drop`,
    "fib daddr type local accept",
    // A holder that follows moves asks about its packets while this host's agent does not report.
    `${ttl} ${hops.checked}-${hops.askedByHolder} ${giveBack(hops.returned)}`,
    `${ttl} ${hops.probe} ${giveBack(hops.probeReturned)}`,
  ];
}
