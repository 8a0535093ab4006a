/**
 * Rules for the proofs that a holder sends itself. The answer is forwarded like a packet of a client, so that it passes the
 * host's firewall, and is caught just before it would leave. The answer to a proof that has arrived at the clients' device is
 * routed like a reply to a client instead. This file also has the rules for the answers to probes.
 */

import { type Link, linkIdMax } from "../../../core/node/state.ts";
import { type HookChain, listed, type Rule } from "../nft/hook-chains.ts";
import { hasRole, idMarkBits } from "../nft/mark.ts";
import { when } from "../nft/matches.ts";
import { counterName, logGroups } from "../nft/names.ts";
import { arrivalProofPort, proofPort } from "../packets/proof.ts";
import { markEgress } from "./carriers.ts";
import type { Chain, RuleScope } from "./rule-scope.ts";

/** Prerouting. */
export function forwardAnswers(scope: RuleScope): Rule[] {
  const { saddr, daddr } = scope.words;
  const forward = (link: Link): string =>
    [
      `${scope.fromPeer(link)} ${saddr} . tcp sport ${scope.table("served_proofs", link.id)}`,
      `${daddr} set ${saddr} map ${scope.table("own_of_served", link.id)}`,
      ...when(link.hostAddress !== undefined, `${saddr} set ${link.peerPrivate}`),
      `goto ${scope.chain("follow_link", link.id)}`,
    ].join(" ");
  const isAnswer = `${daddr} ${scope.state.probeSource} tcp dport ${proofPort}`;
  return scope.byLink("answers", scope.servedKey(saddr), provenLinks(scope), forward, isAnswer);
}

/**
 * Passes the answers to the agent, and drops them. They have counted as `entered`, so this chain must run after the rules that count
 * them as `left`. Otherwise the agent would report that this host forwards nothing.
 */
export function catchAnswers(scope: RuleScope): HookChain {
  const { saddr, daddr, addressType } = scope.words;
  const links = provenLinks(scope);
  const take = `log group ${logGroups.proofAtHolder} drop`;
  const ends = links.map(({ id, peerPrivate }) => `${peerPrivate} . ${id}`);
  const onHost = links.flatMap(({ id, hostAddress }) => (hostAddress === undefined ? [] : `${id}`));
  const rules = [
    ...listed("forwarded", `${addressType} . inet_service`, ends, (set) => [
      `tcp dport ${proofPort} ${hasRole(scope.host.marks, "followed")} ${saddr} . tcp sport ${set} ${take}`,
    ]),
    ...listed("arrived", "inet_service", onHost, (set) => [
      `${daddr} ${scope.state.probeSource} tcp dport ${arrivalProofPort} tcp sport ${set} ${take}`,
    ]),
  ];
  return { name: "postrouting_proven", hook: "type filter hook postrouting priority srcnat + 11", rules };
}

/** Owner, output: sends the answers to proofs and probes the way of their link. */
export function routeAnswers(scope: RuleScope): Rule[] {
  const { saddr, daddr, icmp } = scope.words;
  const route = ({ id, returnPath }: Link): string[] => {
    const isProof = `${saddr} . tcp sport ${scope.table("own_proofs", id)}`;
    return [
      ...(returnPath === "direct" ? [`${isProof} accept`] : markEgress(scope, id, saddr, isProof, "accept")),
      `${icmp} type echo-reply jump ${scope.chain("probe_link", id)}`,
    ];
  };
  return scope.byLink("proofs", scope.ownKey(saddr), scope.ownedLinks, route, `${daddr} ${scope.state.probeSource}`);
}

/**
 * For an echo reply from the own address. The chain returns unless the reply has the link's id. It compares each bit, because
 * nft 1.0 can't load its own JSON listing of a set of such ids.
 */
export function probeChain(scope: RuleScope, { id, ownerEnd }: Link): Chain {
  const { saddr, icmp } = scope.words;
  const unlessOfLink = idMarkBits.flatMap((bit) => {
    const withBit = scope.table(`id_bit_${bit}`, id);
    return [
      `${icmp} id & ${bit} == 0 ${saddr} ${withBit} return`,
      `${icmp} id & ${bit} != 0 ${saddr} != ${withBit} return`,
    ];
  });
  const rules = [
    `${icmp} id > ${linkIdMax} return`,
    ...unlessOfLink,
    ...(ownerEnd
      ? markEgress(scope, id, saddr, "", "accept")
      : [`${scope.count(counterName("answered", id), saddr)} drop`]),
  ];
  return { name: scope.chain("probe_link", id), rules };
}

function provenLinks({ state: { links, proofs = [] } }: RuleScope): readonly Link[] {
  const proven = new Set(proofs.map(({ link }) => link));
  return links.filter(({ id }) => proven.has(id));
}
