/**
 * The rules by which a host's kernel knows whether a peer is alive, and what the peer has reported.
 *
 * The agent sends reports, which the peer's kernel returns. While the agent does not run, the kernel sends probes instead,
 * whenever it has a packet to hand on. All timers begin with a question, so a host that has paused judges nobody.
 */

import type { KernelSet } from "../nft/kernel-set.ts";
import { isFin, withinConnection } from "../nft/matches.ts";
import { reportPort, tunnelAnswerMs } from "../nft/peer-protocol.ts";
import { anonymousSources, hops, type ReportFlag, reportFlags, roleNumbers, sourcePortOf, windows } from "./reports.ts";
import { chainOf, copyTo, type FeatureRules, type RuledPeer, type Scope } from "./scope.ts";

const messageWindows = `${windows.notice}-${windows.answer}`;
/**
 * The rules note the flags in this order, and before the role. A reader that finds a peer prepared, or finds its role, must also
 * find the drain request from the same report.
 */
const notedFlags = [
  "leaves",
  "negotiates",
  "plans",
  "prepared",
  "rests",
  "extended",
  "confirms",
  "no_udp",
  "proxies",
] as const;

/** A timer for the peer's answer. A peer behind a tunnel may be far away. */
export const answerTimer = (set: KernelSet, { tunnel }: RuledPeer): KernelSet =>
  tunnel === undefined ? set : set.lasting(tunnelAnswerMs);

/** The peer's answer is late. New flows don't wait for such a peer. */
export const isSilent = ({ sets }: RuledPeer): string => `${sets.unanswered.has} ${sets.prompt.lacks}`;

/** Reports leave, and all of them come back. Only then does a lost packet say something about its flow. */
export const isSteady = ({ sets }: RuledPeer): string => `${sets.asking.has} ${sets.lossy.lacks}`;

/** @param floatingEnd the packet's field that has the floating address */
export function isDead(floatingEnd: string, { sets }: RuledPeer): string {
  const timers = [sets.answering, sets.prompt, sets.awaited, sets.pausing, sets.just_missed];
  return [sets.unanswered.by(floatingEnd).has, ...timers.map((set) => set.by(floatingEnd).lacks)].join(" ");
}

/** Notes for the agent that this host has let go of a flow. */
export const noteLoss = ({ sets }: RuledPeer): string => `${sets.losing.note} ${sets.lost.note}`;

/** Gives a silent peer further time to answer. It gets that time once, until it is heard again. */
const waitOnceMore = (peer: RuledPeer): string =>
  `${isSilent(peer)} ${peer.sets.missed.lacks} ${peer.sets.missed.note} ${peer.sets.just_missed.note}`;

/**
 * Gives a known peer further time after this host's reports have paused. Without regular reports, the only unanswered question may
 * be an old one that was lost.
 */
const afterPause = (peer: RuledPeer): string =>
  `${peer.sets.asking.lacks} ${peer.sets.known.has} ${peer.sets.survived.lacks} ${waitOnceMore(peer)}`;

/** Returns from the chain if the peer is dead. */
export function skipDead({ words }: Scope, peer: RuledPeer): string[] {
  const { sets } = peer;
  const dead = isDead(words.daddr, peer);
  return [
    `${sets.asking.lacks} ${sets.probed.lacks} jump ${chainOf("probe", peer)}`,
    afterPause(peer),
    // Only a client's packet shows that this host's own link works.
    `${sets.survived.has} ${waitOnceMore(peer)}`,
    `${dead} ${sets.survived.has} ${withinConnection} ${noteLoss(peer)}`,
    `${dead} ${sets.kept.has} ${sets.kept.forget} ${noteLoss(peer)}`,
    `${dead} return`,
  ];
}

/** The sources of this host's test packets, as the right side of a match. */
export const ownSources = ({ words }: Scope, { local, tunnel }: RuledPeer): string =>
  tunnel === undefined ? `{ ${local}, ${anonymousSources[words.family]} }` : local;

export const isOwnReport = (scope: Scope, peer: RuledPeer): string =>
  `tcp dport ${reportPort} ${scope.words.saddr} ${ownSources(scope, peer)}`;

export function livenessRules(scope: Scope): FeatureRules {
  const { words, peers, sets: host } = scope;
  return {
    fromPeer: (peer) => [`${words.ttl} ${hops.probe} ${copyTo(scope, peer, hops.probeReturned)} drop`],
    report: (peer) => noteReport(scope, peer),
    returned: (peer) => [
      `${isOwnReport(scope, peer)} ${noteEcho(peer)}`,
      `${isOwnReport(scope, peer)} ${answered(peer)} drop`,
    ],
    probeReturned: (peer) => [answered(peer), `${host.away.lacks} ${peer.sets.holding.lacks} ${survived(scope, peer)}`],
    // The anonymous reports that this host returns have the same source as its own.
    handed: peers.map(
      (peer) =>
        `${isOwnReport(scope, peer)} ${words.ttl} != ${hops.returned} tcp sport ${sourcePortOf(peer.index)} goto ${chainOf("report_to", peer)}`,
    ),
    chains: peers.flatMap((peer) => {
      const { unanswered, reported, lossy, asking, probed } = peer.sets;
      const report = [
        afterPause(peer),
        `${unanswered.has} ${reported.lacks} ${lossy.note}`,
        `${reported.note} ${asking.note}`,
        ...noteQuestion(scope, peer),
      ];
      return [
        { name: chainOf("report_to", peer), rules: report },
        {
          name: chainOf("probe", peer),
          rules: [`${isFin} return`, probed.note, ...noteQuestion(scope, peer), copyTo(scope, peer, hops.probe)],
        },
      ];
    }),
  };
}

export const noteEcho = ({ sets }: RuledPeer): string =>
  `tcp window != ${messageWindows} tcp ackseq & ${reportFlags.leaves} != 0 ${sets.echoes.note}`;

export function answered({ sets }: RuledPeer): string {
  return `${sets.answering.note} ${sets.known.note} ${sets.unanswered.forget} ${sets.missed.forget}`;
}

function survived({ layout }: Scope, { sets }: RuledPeer): string {
  return sets.survived.lasting(sets.survived.timeoutMs + layout.peerTimeoutMs).note;
}

function noteQuestion({ layout, sets: host }: Scope, peer: RuledPeer): string[] {
  const { unanswered, known, awaited, survived, pausing, prompt } = peer.sets;
  return [
    `${host.away.has} ${survived.forget} ${pausing.forget}`,
    `${unanswered.lacks} ${known.has} ${awaited.note}`,
    `${unanswered.lacks} ${survived.has} ${pausing.lasting(layout.peerTimeoutMs).note}`,
    `${unanswered.lacks} ${answerTimer(prompt, peer).note}`,
    unanswered.note,
  ];
}

export function noteReport(scope: Scope, peer: RuledPeer): string[] {
  const { sets } = peer;
  const { idle, holder, draining } = roleNumbers;
  const flag = (name: ReportFlag): string => `tcp ackseq & ${reportFlags[name]}`;
  const isHolder = scope.sets.away.lacks;
  return [
    `tcp window ${windows.notice} ${scope.sets.notices.note}`,
    `tcp window ${windows.question} ${sets.questions.note}`,
    `tcp window ${windows.answer} ${sets.answers.note}`,
    `tcp window ${messageWindows} return`,
    ...notedFlags.flatMap((name) => [
      `${flag(name)} != 0 ${sets[name].note}`,
      `${flag(name)} == 0 ${sets[name].forget}`,
    ]),
    `tcp sequence ${idle} ${sets.idle.note}`,
    `tcp sequence != ${idle} ${sets.idle.forget}`,
    `tcp sequence ${holder} ${sets.holding.note} ${sets.released.forget}`,
    `tcp sequence != ${holder} ${sets.released.note} ${sets.holding.forget}`,
    `tcp sequence ${draining} ${isHolder} ${survived(scope, peer)}`,
    `${flag("drains")} != 0 ${isHolder} ${survived(scope, peer)}`,
    `tcp sequence != ${draining} ${flag("drains")} == 0 ${sets.survived.forget} ${sets.pausing.forget}`,
    // Without this host's agent, nothing else shows that a peer has come back.
    `${sets.asking.lacks} ${sets.unanswered.forget} ${sets.missed.forget}`,
  ];
}
