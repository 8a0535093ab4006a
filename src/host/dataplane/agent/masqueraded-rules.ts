/**
 * Sends the owner's masqueraded packets into a tunnel.
 *
 * Linux ends a masqueraded connection when one of its packets leaves through another device than the first. So these packets
 * keep their usual route until the host has translated them. Then an untracked copy takes the tunnel.
 */

import { type AddressFamily, familyOf } from "../../../core/flow/address.ts";
import type { AgentState, Link } from "../../../core/node/state.ts";
import type { HookChain, Rule } from "../nft/hook-chains.ts";
import { hasRole, setRole } from "../nft/mark.ts";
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
      rules: scope.byLink("egress", scope.markKey("egress"), links, () => setRole(marks, "masqueraded"), masqueraded),
    },
    {
      name: "postrouting",
      hook: "type filter hook postrouting priority srcnat + 25",
      rules: scope.byLink(
        "masqueraded",
        scope.markKey("masqueraded"),
        links,
        ({ id }) => `dup to ${scope.ownOfMark(id)} drop`,
        hasRole(marks, "masqueraded"),
      ),
    },
  ];
}

/** For the output hook of the main table. The change of the mark makes the kernel route the copy again. */
export function routeCopies(scope: RuleScope): Rule[] {
  const { marks } = scope.host;
  return scope.byLink(
    "masqueraded",
    scope.markKey("masqueraded"),
    tunnelsToHolders(scope.state),
    () => `${setRole(marks, "egress")} accept`,
    hasRole(marks, "masqueraded"),
  );
}

function tunnelsToHolders({ links }: AgentState): Link[] {
  return links.filter(({ ownerEnd, kind, hostAddress }) => ownerEnd && kind !== "direct" && hostAddress === undefined);
}
