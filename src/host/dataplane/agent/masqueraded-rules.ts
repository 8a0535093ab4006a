/**
 * Sends the owner's masqueraded packets into a tunnel.
 *
 * Linux ends a masqueraded connection when one of its packets leaves through another device than the first. So these packets
 * keep their usual route until the host has translated them. Then an untracked copy takes the tunnel.
 */

import { type AddressFamily, familyOf } from "../../../core/flow/address.ts";
import type { AgentState, Link } from "../../../core/node/state.ts";
import { each, type HookChain, type Rule } from "../nft/hook-chains.ts";
import { packetMark } from "../nft/mark.ts";
import type { RuleScope } from "./rule-scope.ts";

/** Empty if the host owns no connections behind a tunnel. */
export function masqueradedChains(scope: RuleScope, family: AddressFamily): HookChain[] {
  const links = tunnelsToHolders(scope.state).filter(({ localPrivate }) => familyOf(localPrivate) === family);
  if (links.length === 0) return [];
  const masqueraded = "ct direction original ct status & (confirmed | snat) == confirmed | snat";
  const { marks } = scope.host;
  return [
    {
      name: "prerouting",
      hook: "type filter hook prerouting priority -70",
      rules: each(
        "egress",
        links,
        ({ id }) =>
          `${scope.hasMark(packetMark(marks, "egress", id))} ${masqueraded} ${scope.setMark(packetMark(marks, "masqueraded", id))}`,
      ),
    },
    {
      name: "postrouting",
      hook: "type filter hook postrouting priority srcnat + 25",
      rules: each(
        "masqueraded",
        links,
        ({ id, localPrivate }) => `${scope.hasMark(packetMark(marks, "masqueraded", id))} dup to ${localPrivate} drop`,
      ),
    },
  ];
}

/** For the output hook of the main table. The change of the mark makes the kernel route the copy again. */
export function routeCopies(scope: RuleScope): Rule[] {
  const { marks } = scope.host;
  return each(
    "masqueraded",
    tunnelsToHolders(scope.state),
    ({ id }) =>
      `${scope.hasMark(packetMark(marks, "masqueraded", id))} ${scope.setMark(packetMark(marks, "egress", id))} accept`,
  );
}

function tunnelsToHolders({ links }: AgentState): Link[] {
  return links.filter(({ ownerEnd, kind, hostAddress }) => ownerEnd && kind !== "direct" && hostAddress === undefined);
}
