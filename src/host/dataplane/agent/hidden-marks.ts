/**
 * Hides baton's marks from the host's forward filter, unless a packet only passes between a client and a channel.
 *
 * A firewall accepts those packets by their marks. New connections from and to this host's containers have marks too, and must
 * not gain from that rule (invariant D43). Meanwhile the packet's traffic control class stands for its mark.
 */
import type { Link } from "../../../core/node/state.ts";
import type { HookChain } from "../nft/hook-chains.ts";
import { arrivedMark, classOfMark, formatMark, idMarkBits, keptMark, linkMark } from "../nft/mark.ts";
import { idField } from "./link-tables.ts";
import { mayTranslate } from "./passing-host.ts";
import type { RuleScope } from "./rule-scope.ts";

/** Before opening-rules.ts looks for the marks. */
const afterFirewalls = 2_147_483_644;
/** The bits of a class that don't stand for a link's id. */
const withoutId = "ffff:fc00";

/** For both families and all addresses. The roles `egress` and `opening` have the same bits, and so has the mark of arrivals. */
export function hiddenMarkChains(scope: RuleScope): HookChain[] {
  const { marks } = scope.host;
  const { links } = scope.state;
  if (links.length === 0 || !mayTranslate(scope)) return [];
  const [kept, arrived] = [keptMark(marks), arrivedMark(marks)];
  const classOf = (mark: number): string => classOfMark(marks, mark);
  const hide = (trafficClass: string): string => `meta priority set ${trafficClass} ${scope.setMark(0)}`;
  const hideOfLink = ({ id }: Link): string => hide(`${idField(marks)} map ${scope.table("opening_class_of_id", id)}`);
  // nft 1.0 can't combine a map's value with the host's bits of the mark, so each bit of the id has a rule.
  const restoreId = idMarkBits.map((bit) => {
    const mark = linkMark(marks, bit);
    return `meta priority & ${classOf(mark)} == ${classOf(mark)} meta mark set meta mark | ${formatMark(mark)}`;
  });
  const others = "ct state != new accept";
  return [
    {
      name: "forward_unmarked",
      hook: "type filter hook forward priority mangle + 1",
      rules: [
        others,
        ...[kept, arrived].map((mark) => `${scope.hasMark(mark)} ${hide(classOf(mark))}`),
        ...scope.byLink("links", scope.markKey("egress"), links, hideOfLink),
      ],
    },
    {
      name: "forward_marked",
      hook: `type filter hook forward priority ${afterFirewalls}`,
      rules: [
        others,
        `meta priority ${classOf(kept)} meta priority set none ${scope.setMark(kept)} accept`,
        `meta priority & ${withoutId} != ${classOf(arrived)} accept`,
        scope.setMark(arrived),
        ...restoreId,
        "meta priority set none",
      ],
    },
  ];
}
