/**
 * The rules by which a host's kernel knows whether a peer is alive, and what role the peer has.
 *
 * The agent sends two reports a second, which the peer's kernel returns. While the agent does not run, the kernel sends
 * probes instead, whenever it has a packet to hand on.
 */
import type { FamilyWords } from "../nft/rule-family.ts";
import { type Peer, type PeerSet, peerSet } from "./layout.ts";
import { fullSizeWindow, hops, reportPort, roleNumbers, sourcePortOf } from "./reports.ts";
import { copyTo, dupTo, fromPeer } from "./scope.ts";

const timeoutsMs: Readonly<Record<PeerSet, number>> = {
  asking: 1_250,
  answering: 2_000,
  full_size: 10_000,
  known: 86_400_000,
  unanswered: 86_400_000,
  // Short, because a peer without baton loses the packets that it is asked about meanwhile.
  awaited: 250,
  probed: 100,
  // Longer than `answering`, so that a holder never asks an idle peer that has just died.
  idle: 3_500,
  holding: 2_000,
  released: 2_000,
  routed: 1_250,
  heard: 1_250,
};

/** Replaces the timeout of `awaited` for a known peer. A late answer must not make this host reset the peer's connections. */
const knownAwaitedMs = 1_500;

export const inSet = (kind: PeerSet, { address }: Peer): string => `@${peerSet(kind, address)}`;

const note = ({ daddr }: FamilyWords, kind: PeerSet, peer: Peer, timeoutMs = timeoutsMs[kind]): string =>
  `update ${inSet(kind, peer)} { ${daddr} timeout ${timeoutMs}ms }`;
const forget = ({ daddr }: FamilyWords, kind: PeerSet, peer: Peer): string =>
  `delete ${inSet(kind, peer)} { ${daddr} }`;
const answered = (words: FamilyWords, peer: Peer): string =>
  `${note(words, "answering", peer)} ${note(words, "known", peer)} ${forget(words, "unanswered", peer)}`;

/** @param floatingEnd the packet's field that has the floating address */
export function isDead(floatingEnd: string, peer: Peer): string {
  const lacks = (kind: PeerSet): string => `${floatingEnd} != ${inSet(kind, peer)}`;
  return `${lacks("answering")} ${floatingEnd} ${inSet("unanswered", peer)} ${lacks("awaited")}`;
}

/** Sends a copy of a client's packet as a probe. */
export function probe(words: FamilyWords, peer: Peer): string {
  const lacks = (kind: PeerSet): string => `${words.daddr} != ${inSet(kind, peer)}`;
  return `${lacks("asking")} ${lacks("probed")} ${note(words, "probed", peer)} jump ${probeChain(peer)}`;
}

export const probeChain = ({ index }: Peer): string => `probe_${index}`;

export function probeRules(words: FamilyWords, peer: Peer): string[] {
  return [...noteQuestion(words, peer, ""), copyTo(words, peer, hops.probe)];
}

/** Returns the peer's probes, and takes those that it returns. */
export function probesOf(words: FamilyWords, peer: Peer): string[] {
  return [
    `${fromPeer(peer)} ${words.ttl} ${hops.probe} ${copyTo(words, peer, hops.probeReturned)} drop`,
    `${fromPeer(peer)} ${words.ttl} ${hops.probeReturned} ${answered(words, peer)} drop`,
  ];
}

/** Returns the peer's source tests through the tunnel, and takes those that it returns. */
export function sourceTestsOf({ saddr, daddr }: FamilyWords, peer: Peer): string[] {
  const test = `tcp dport ${reportPort} tcp sequence ${peer.tunnel?.id}`;
  const noted = (kind: PeerSet): string => `update ${inSet(kind, peer)} { ${saddr} timeout ${timeoutsMs[kind]}ms }`;
  return [
    `${daddr} ${peer.local} ${test} ${noted("routed")} ${dupTo(peer)} drop`,
    `${daddr} ${peer.address} ${fromPeer(peer)} ${test} ${noted("heard")} drop`,
  ];
}

/** Notes the reports that leave. */
export function noteAsking(words: FamilyWords, peer: Peer): string[] {
  const report = `${words.saddr} ${peer.local} tcp sport ${sourcePortOf(peer.index)} tcp dport ${reportPort} `;
  return [...noteQuestion(words, peer, report), `${report}${note(words, "asking", peer)}`];
}

/** Takes this host's reports that the peer has returned. */
export function noteAnswer(words: FamilyWords, peer: Peer): string[] {
  const ownReport = `${words.saddr} ${peer.local} tcp dport ${reportPort}`;
  return [
    `${ownReport} tcp window ${fullSizeWindow} ${note(words, "full_size", peer)}`,
    `${ownReport} ${answered(words, peer)} drop`,
  ];
}

/** For a report of the peer. */
export function noteRole(words: FamilyWords, peer: Peer): string[] {
  const [idle, holder] = [roleNumbers.idle, roleNumbers.holder];
  return [
    `tcp sequence ${idle} ${note(words, "idle", peer)}`,
    `tcp sequence != ${idle} ${forget(words, "idle", peer)}`,
    `tcp sequence ${holder} ${note(words, "holding", peer)} ${forget(words, "released", peer)}`,
    `tcp sequence != ${holder} ${note(words, "released", peer)} ${forget(words, "holding", peer)}`,
    // Without this host's agent, nothing else shows that a peer has come back.
    `${words.daddr} != ${inSet("asking", peer)} ${forget(words, "unanswered", peer)}`,
  ];
}

/** After a pause, the peer counts as alive until it has had time to answer. */
function noteQuestion(words: FamilyWords, peer: Peer, match: string): string[] {
  const isFirst = `${match}${words.daddr} != ${inSet("unanswered", peer)}`;
  return [
    `${isFirst} ${words.daddr} != ${inSet("known", peer)} ${note(words, "awaited", peer)}`,
    `${isFirst} ${words.daddr} ${inSet("known", peer)} ${note(words, "awaited", peer, knownAwaitedMs)}`,
    `${match}${note(words, "unanswered", peer)}`,
  ];
}
