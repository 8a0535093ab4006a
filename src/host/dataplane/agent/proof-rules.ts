/**
 * Rules for the proofs that a holder sends itself. The answer is forwarded like a packet of a client, so that it passes the
 * host's firewall, and is caught just before it would leave. The answer to a proof that has arrived at the clients' device is
 * routed like a reply to a client instead.
 */

import { type Link, servedAtPeer } from "../../../core/node/state.ts";
import { each, type HookChain, type Rule } from "../nft/hook-chains.ts";
import { packetMark } from "../nft/mark.ts";
import { chainFor, logGroups } from "../nft/names.ts";
import { arrivalProofPort, proofPort } from "../packets/proof.ts";
import { asPeer } from "./on-host-rules.ts";
import type { RuleScope } from "./rule-scope.ts";

/** Prerouting. */
export function forwardAnswers(scope: RuleScope): Rule[] {
  const { saddr, daddr } = scope.words;
  return each("proofs", provenLinks(scope), (link) =>
    [
      `${daddr} ${scope.state.probeSource} ${scope.fromPeer(link)} ${saddr} ${servedAtPeer(link)} tcp sport ${link.id} tcp dport ${proofPort}`,
      ...asPeer(scope, link),
      `goto ${scope.chain("follow_link", link.id)}`,
    ].join(" "),
  );
}

export function catchAnswers(scope: RuleScope): HookChain {
  const rules = each("answers", provenLinks(scope), ({ id, peerPrivate, hostAddress }) => {
    const followed = scope.hasMark(packetMark(scope.host.marks, "followed", id));
    const take = `tcp sport ${id} log group ${logGroups.proofAtHolder} drop`;
    const arrived = `${scope.words.daddr} ${scope.state.probeSource} tcp dport ${arrivalProofPort} ${take}`;
    return [`${followed} ${scope.words.saddr} ${peerPrivate} ${take}`, ...(hostAddress === undefined ? [] : [arrived])];
  });
  return { name: "postrouting_proofs", hook: "type filter hook postrouting priority srcnat + 5", rules };
}

function provenLinks({ state: { links, proofs = [] } }: RuleScope): readonly Link[] {
  const proven = new Set(proofs.map(({ link }) => link));
  return links.filter(({ id }) => proven.has(id));
}
