/**
 * The rules by which a host finds the owner of a packet that it does not know.
 *
 * The host that got the packet asks its peers one after the other. A peer keeps the packet or returns it, and never passes
 * it to a third host. The exception is a holder, which searches in place of a host that is none. So no packet circles,
 * whatever the hosts' configurations are.
 */
import { addressKey } from "../nft/names.ts";
import type { FamilyWords } from "../nft/rule-family.ts";
import type { Chain } from "../nft/table-update.ts";
import { handedCounter, ownedSet, type Peer } from "./layout.ts";
import { inSet, isDead, noteAnswer, noteRole, probe, probeChain, probeRules } from "./liveness-rules.ts";
import { hops, reportPort } from "./reports.ts";
import { copyTo, flowKey, isHolder, isNoHolder, type RuledPeer, type Scope } from "./scope.ts";

export const peerChain = {
  ask: ({ address }: Peer): string => `ask_${addressKey(address)}`,
  asked: ({ address }: Peer): string => `asked_by_${addressKey(address)}`,
  refuse: ({ address }: Peer): string => `return_to_${addressKey(address)}`,
  returned: ({ address }: Peer): string => `returned_by_${addressKey(address)}`,
  report: ({ address }: Peer): string => `report_of_${addressKey(address)}`,
};

/** Asks these peers in their order. If none of them can be asked, the packet stays at a holder. */
export function search({ daddr }: FamilyWords, peers: readonly RuledPeer[]): string[] {
  return [
    ...peers.map((peer) => `${daddr} ${peer.shared} jump ${peerChain.ask(peer)}`),
    `${isNoHolder} drop`,
    "accept",
  ];
}

/** Asks the peer that the trackers name before all others. */
export function askOwners({ words, layout, peers }: Scope): string[] {
  if (!layout.hasOwnerSets) return [];
  return peers.map((peer) => `${flowKey(words, "inbound")} @${ownedSet(peer.address)} jump ${peerChain.ask(peer)}`);
}

/** `keeps`: rules that accept the packets which this host knows, or decides about later. */
export function peerChains({ words, layout, peers }: Scope, keeps: (peer: RuledPeer) => readonly string[]): Chain[] {
  const { saddr, daddr, ttl } = words;
  const key = flowKey(words, "inbound");
  return peers.flatMap((peer, position): Chain[] => {
    const count = `counter name ${handedCounter(peer.address)}`;
    const owned = `@${ownedSet(peer.address)}`;
    const ask = [
      `${daddr} ${inSet("idle", peer)} ${isHolder} return`,
      probe(words, peer),
      `${isDead(daddr, peer)} return`,
      `${isNoHolder} ${count} ${copyTo(words, peer, hops.askedByOther)} drop`,
      `${count} ${copyTo(words, peer, hops.askedByHolder)} drop`,
    ];
    const asked = [
      `${saddr} ${peer.address} tcp dport ${reportPort} goto ${peerChain.report(peer)}`,
      `${ttl} ${hops.askedByOther} ${isHolder} goto outside`,
      ...keeps(peer),
      `goto ${peerChain.refuse(peer)}`,
    ];
    const returned = [
      ...noteAnswer(words, peer),
      ...(layout.hasOwnerSets ? [`${key} ${owned} delete ${owned} { ${key} } goto search`] : []),
      ...search(words, peers.slice(position + 1)),
    ];
    return [
      { name: peerChain.ask(peer), rules: ask },
      { name: probeChain(peer), rules: probeRules(words, peer) },
      { name: peerChain.asked(peer), rules: asked },
      { name: peerChain.report(peer), rules: [...noteRole(words, peer), `goto ${peerChain.refuse(peer)}`] },
      { name: peerChain.refuse(peer), rules: [`${copyTo(words, peer, hops.returned)} drop`] },
      { name: peerChain.returned(peer), rules: returned },
    ];
  });
}
