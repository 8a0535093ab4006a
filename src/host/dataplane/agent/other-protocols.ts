/**
 * Affinity for protocols other than TCP and UDP, such as ESP, GRE and ping.
 *
 * baton knows no flows of them, so the client's address decides about every packet. A protocol in which the holder itself
 * sends to that client is exempt. A set records that, because connection tracking may have entries from before the remap.
 */

import type { AgentAddress } from "../../../core/node/state.ts";
import { each, type Rule } from "../nft/hook-chains.ts";
import { formatMark, packetMark } from "../nft/mark.ts";
import { chainFor, setName } from "../nft/names.ts";
import { newFlowRules } from "./new-flow-rules.ts";
import { holderBehind, newFlowList } from "./new-flows.ts";
import type { Chain, RuleScope } from "./rule-scope.ts";

export function decidesOthers(address: AgentAddress): boolean {
  return newFlowList(address, "other").length > 0;
}

/** Prerouting, after the rules that take TCP, UDP and the ICMP errors of owners. */
export function toOtherProtocols(scope: RuleScope, address: AgentAddress): string[] {
  const { saddr, daddr } = scope.words;
  if (!decidesOthers(address)) return [];
  return [`${daddr} ${address.private} ${scope.outsideFabric(saddr)} goto ${scope.chain("other", address.private)}`];
}

export function otherProtocolChains(scope: RuleScope, address: AgentAddress): Chain[] {
  const { saddr, icmp } = scope.words;
  if (!decidesOthers(address)) return [];
  const isHolders = `${saddr} . meta l4proto ${holderProtocols(address)}`;
  const rules = [
    `${icmp} type != { echo-request, echo-reply } accept`,
    // That the holder pings a client says nothing about the client's own pings.
    `${icmp} type echo-reply ${isHolders} accept`,
    `meta l4proto != ${icmp} ${isHolders} accept`,
    ...newFlowRules(scope, address, "other"),
  ];
  return [{ name: scope.chain("other", address.private), rules }];
}

/** Postrouting, after all translations. At a relay, the holder's packets come from its channel. */
export function noteHolderProtocols(scope: RuleScope): Rule[] {
  const { saddr, daddr, icmp } = scope.words;
  const { marks } = scope.host;
  return each("protocols", scope.state.addresses.filter(decidesOthers), (address) => {
    const behind = holderBehind(address);
    const isHolders =
      behind === undefined
        ? `meta mark & ${formatMark(marks.mask)} == 0`
        : scope.hasMark(packetMark(marks, "returned", behind.link));
    const sent = `${saddr} ${address.private} ${scope.outsideFabric(daddr)} ${isHolders}`;
    const note = `update ${holderProtocols(address)} { ${daddr} . meta l4proto }`;
    return [`meta l4proto != { tcp, udp, ${icmp} }`, `${icmp} type echo-request`].map(
      (packets) => `${packets} ${sent} ${note}`,
    );
  });
}

function holderProtocols({ private: own }: AgentAddress): string {
  return scope.set(setName.ofAddress("holder_protocols", own));
}
