/**
 * The rules by which a host finds the owner of a packet that it does not know.
 *
 * The host that got the packet asks its peers one after the other. A peer keeps the packet or returns it, and never passes
 * it to a third host. The exception is a holder, which searches in place of a host that is none. So no packet circles,
 * whatever the hosts' configurations are.
 */
import type { IpAddress } from "../../flow/address.ts";
import { addressKey } from "../nft/names.ts";
import type { FamilyWords } from "../nft/rule-family.ts";
import type { Chain } from "../nft/table-update.ts";
import { handedCounter, type Peer, type PeerSet, peerSet } from "./layout.ts";
import { fullSizeWindow, hops, reportPort, roleNumbers, sourcePortOf } from "./reports.ts";

/** A peer, with what the rules need to know of it. */
export interface RuledPeer extends Peer {
  readonly index: number;
  /** The floating addresses that it shares with this host, as the right side of a match. */
  readonly shared: string;
}

/** The kernel has the address as a local one, whoever has put it there. */
export const isHolder = "fib daddr type local";
export const isNoHolder = "fib daddr type != local";

/** An agent sends two reports a second. If it stops, `asking` expires before `answering`, and the peer counts as alive. */
const timeoutsMs: Readonly<Record<PeerSet, number>> = {
  asking: 1_250,
  answering: 2_000,
  // Longer than `answering`, so that a holder never asks an idle peer that has just died.
  idle: 3_500,
  holding: 2_000,
  full_size: 10_000,
};

/** Short, because a peer without baton loses the packets that it is asked about meanwhile. */
const graceMs = 250;

export const peerChain = {
  ask: ({ address }: Peer): string => `ask_${addressKey(address)}`,
  asked: ({ address }: Peer): string => `asked_by_${addressKey(address)}`,
  refuse: ({ address }: Peer): string => `return_to_${addressKey(address)}`,
  returned: ({ address }: Peer): string => `returned_by_${addressKey(address)}`,
  report: ({ address }: Peer): string => `report_of_${addressKey(address)}`,
};

export const fromPeer = ({ device, linkAddress }: Peer): string => `iifname "${device}" ether saddr ${linkAddress}`;

/** Sends a copy that arrives with this time to live. The kernel lowers it by one. */
export function copyTo({ ttl }: FamilyWords, { address, device }: Peer, arrivingTtl: number): string {
  return `${ttl} set ${arrivingTtl + 1} dup to ${address} device "${device}"`;
}

/** Asks these peers in their order. If none of them can be asked, the packet stays at a holder. */
export function search({ daddr }: FamilyWords, peers: readonly RuledPeer[]): string[] {
  return [
    ...peers.map((peer) => `${daddr} ${peer.shared} jump ${peerChain.ask(peer)}`),
    `${isNoHolder} drop`,
    "accept",
  ];
}

/** `keeps`: rules that accept the packets which this host knows, or decides about later. */
export function peerChains(words: FamilyWords, peers: readonly RuledPeer[], keeps: readonly string[]): Chain[] {
  const { saddr, daddr, ttl } = words;
  return peers.flatMap((peer, position): Chain[] => {
    const set = (kind: PeerSet): string => `@${peerSet(kind, peer.address)}`;
    const note = (kind: PeerSet): string => noteIn(words, kind, peer.address);
    const forget = (kind: PeerSet): string => `delete ${set(kind)} { ${daddr} }`;
    const count = `counter name ${handedCounter(peer.address)}`;
    const ownReport = `${saddr} ${peer.local} tcp dport ${reportPort}`;
    const ask = [
      `${daddr} ${set("asking")} ${daddr} != ${set("answering")} return`,
      `${isNoHolder} ${count} ${copyTo(words, peer, hops.askedByOther)} drop`,
      `${daddr} != ${set("idle")} ${count} ${copyTo(words, peer, hops.askedByHolder)} drop`,
    ];
    const asked = [
      `${saddr} ${peer.address} tcp dport ${reportPort} goto ${peerChain.report(peer)}`,
      `${ttl} ${hops.askedByOther} ${isHolder} goto outside`,
      ...keeps,
      `goto ${peerChain.refuse(peer)}`,
    ];
    const report = [
      `tcp sequence ${roleNumbers.idle} ${note("idle")}`,
      `tcp sequence != ${roleNumbers.idle} ${forget("idle")}`,
      `tcp sequence ${roleNumbers.holder} ${note("holding")}`,
      `tcp sequence != ${roleNumbers.holder} ${forget("holding")}`,
      `goto ${peerChain.refuse(peer)}`,
    ];
    const returned = [
      `${ownReport} tcp window ${fullSizeWindow} ${note("full_size")}`,
      `${ownReport} ${note("answering")}`,
      `${ownReport} drop`,
      ...search(words, peers.slice(position + 1)),
    ];
    return [
      { name: peerChain.ask(peer), rules: ask },
      { name: peerChain.asked(peer), rules: asked },
      { name: peerChain.report(peer), rules: report },
      { name: peerChain.refuse(peer), rules: [`${copyTo(words, peer, hops.returned)} drop`] },
      { name: peerChain.returned(peer), rules: returned },
    ];
  });
}

/** Notes the reports that leave. After a pause, the peer counts as alive until it has had time to answer. */
export function noteAsking(words: FamilyWords, peer: RuledPeer): string[] {
  const report = `${words.saddr} ${peer.local} tcp sport ${sourcePortOf(peer.index)} tcp dport ${reportPort}`;
  const grace = `update @${peerSet("answering", peer.address)} { ${words.daddr} timeout ${graceMs}ms }`;
  return [
    `${report} ${words.daddr} != @${peerSet("asking", peer.address)} ${grace}`,
    `${report} ${noteIn(words, "asking", peer.address)}`,
  ];
}

function noteIn({ daddr }: FamilyWords, kind: PeerSet, peer: IpAddress): string {
  return `update @${peerSet(kind, peer)} { ${daddr} timeout ${timeoutsMs[kind]}ms }`;
}
