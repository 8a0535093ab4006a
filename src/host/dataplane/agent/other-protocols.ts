/**
 * Affinity for protocols other than TCP and UDP, such as ESP, GRE and ping.
 *
 * baton knows no flows of them, so the client's address decides about every packet. A protocol in which the holder itself
 * sends to that client is exempt. A set records that, because connection tracking may have entries from before the remap.
 */

import type { AgentAddress } from "../../../core/node/state.ts";
import type { Rule } from "../nft/hook-chains.ts";
import { setName } from "../nft/names.ts";
import { newFlowRules } from "./new-flow-rules.ts";
import { holderBehind, newFlowList } from "./new-flows.ts";
import type { Chain, RuleScope } from "./rule-scope.ts";

export function decidesOthers(address: AgentAddress): boolean {
  return newFlowList(address, "other").length > 0;
}

/** Prerouting, after the rules that take TCP, UDP and the ICMP errors of owners. */
export function toOtherProtocols(scope: RuleScope): Rule[] {
  const { saddr, daddr } = scope.words;
  const toChain = (address: AgentAddress): string => `goto ${scope.chain("other", address.private)}`;
  const deciding = scope.state.addresses.filter(decidesOthers);
  return scope.byAddress("others", daddr, deciding, toChain, scope.outsideFabric(saddr));
}

export function otherProtocolChains(scope: RuleScope, address: AgentAddress): Chain[] {
  const { saddr, daddr, icmp } = scope.words;
  if (!decidesOthers(address)) return [];
  const isHolders = `${daddr} . ${saddr} . meta l4proto ${holderProtocols(scope, address)}`;
  const rules = [
    `${icmp} type != { echo-request, echo-reply } accept`,
    // That the holder pings a client says nothing about the client's own pings.
    `${icmp} type echo-reply ${isHolders} accept`,
    `meta l4proto != ${icmp} ${isHolders} accept`,
    ...newFlowRules(scope, address, "other"),
    "accept",
  ];
  return [{ name: scope.chain("other", address.private), rules }];
}

/** Postrouting, after all translations. At a relay, the holder's packets come from its channel. */
export function noteHolderProtocols(scope: RuleScope): Rule[] {
  const { saddr, daddr, icmp } = scope.words;
  const rulesOf = (address: AgentAddress): string[] => {
    const behind = holderBehind(address);
    const isHolders = behind === undefined ? scope.hasMark(0) : scope.hasMarkOf("returned", behind.link);
    const note = `update ${holderProtocols(scope, address)} { ${saddr} . ${daddr} . meta l4proto }`;
    return [`meta l4proto != ${icmp}`, `${icmp} type echo-request`].map((packets) => `${packets} ${isHolders} ${note}`);
  };
  const isOther = `meta l4proto != tcp meta l4proto != udp ${scope.outsideFabric(daddr)}`;
  return scope.byAddress("protocols", saddr, scope.state.addresses.filter(decidesOthers), rulesOf, isOther);
}

function holderProtocols(scope: RuleScope, { private: own }: AgentAddress): string {
  return scope.set(setName.ofAddress("holder_protocols", own));
}
