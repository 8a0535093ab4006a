/**
 * Hides baton's marks from the host's forward filter, unless a packet only passes between a client and a channel.
 *
 * A firewall accepts those packets by their marks. New connections from and to this host's containers have marks too, and must
 * not gain from that rule (invariant D43). Meanwhile the packet's traffic control class stands for its mark.
 */
import { each, type HookChain, type Rule } from "../nft/hook-chains.ts";
import { arrivedMark, keptMark, packetMark } from "../nft/mark.ts";
import { mayTranslate } from "./passing-host.ts";
import type { RuleScope } from "./rule-scope.ts";

/** Before opening-rules.ts looks for the marks. */
const afterFirewalls = 2_147_483_644;

export function classOf({ host }: RuleScope, mark: number): string {
  return `ba70:${(mark >>> host.marks.shift).toString(16)}`;
}

/** A statement after which {@link restoreMark} gives the packet this mark. */
export function noteMark(scope: RuleScope, mark: number): string {
  return `meta priority set ${classOf(scope, mark)}`;
}

export function restoreMark(scope: RuleScope, mark: number): string {
  return `meta priority ${classOf(scope, mark)} meta priority set none ${scope.setMark(mark)} accept`;
}

/** For both families and all addresses. */
export function hiddenMarkChains(scope: RuleScope): HookChain[] {
  const { marks } = scope.host;
  const { links } = scope.state;
  if (links.length === 0 || !mayTranslate(scope)) return [];
  const ofLinks = links.map(({ id, ownerEnd }) => packetMark(marks, ownerEnd ? "egress" : "opening", id));
  const hidden = (ruleOf: (mark: number) => string): Rule[] => [
    ...[keptMark(marks), arrivedMark(marks)].map(ruleOf),
    ...each("links", ofLinks, ruleOf),
  ];
  const others = "ct state != new accept";
  return [
    {
      name: "forward_unmarked",
      hook: "type filter hook forward priority mangle + 1",
      rules: [others, ...hidden((mark) => `${scope.hasMark(mark)} ${noteMark(scope, mark)} ${scope.setMark(0)}`)],
    },
    {
      name: "forward_marked",
      hook: `type filter hook forward priority ${afterFirewalls}`,
      rules: [others, ...hidden((mark) => restoreMark(scope, mark))],
    },
  ];
}
