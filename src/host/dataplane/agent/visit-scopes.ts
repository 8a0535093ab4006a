/** Says which visits the rules of a cluster's agent note. */

import { familyOf, formatPrefix } from "../../../core/flow/address.ts";
import type { VisitWatch } from "../../../core/node/clients.ts";
import type { AgentAddress, AgentState, Link } from "../../../core/node/state.ts";
import { channelDeviceName } from "../nft/names.ts";
import { oneOf } from "../nft/one-of.ts";
import { familyWords } from "../nft/rule-family.ts";
import type { VisitScope } from "../nft/visit-rules.ts";
import type { RuleScope } from "./rule-scope.ts";

export interface VisitedAddress {
  readonly watch: VisitWatch;
  readonly address: AgentAddress;
}

export function visitedAddresses({ addresses, visitWatches }: AgentState): VisitedAddress[] {
  if (visitWatches === undefined) return [];
  const watches = new Map(visitWatches.map((watch) => [watch.address, watch]));
  return addresses.flatMap((address) => {
    const watch = watches.get(address.address);
    return watch === undefined ? [] : { watch, address };
  });
}

/** One for each address family that has a watch. */
export function visitScopes(scopes: readonly RuleScope[]): VisitScope[] {
  const all = scopes.flatMap((scope) => visitedAddresses(scope.state).map((visited) => ({ ...visited, scope })));
  return Array.from(
    Map.groupBy(all, ({ address }) => familyOf(address.private)),
    ([family, visited]) => {
      const addresses = new Set(visited.map(({ address }) => address.private));
      const indirect = [...new Set(visited.map(({ scope }) => scope))].flatMap((scope) => [
        `${scope.words.saddr} ${scope.state.probeSource}`,
        ...fromFabric(scope),
        ...fromPeers(
          scope,
          scope.state.links.filter(({ localPrivate }) => addresses.has(localPrivate)),
        ),
      ]);
      return {
        words: familyWords[family],
        addresses: [...addresses],
        ports: visited.flatMap(({ watch }) => watch.ports),
        indirect,
      };
    },
  );
}

function fromPeers(scope: RuleScope, links: readonly Link[]): string[] {
  const direct = links.filter(({ kind }) => kind === "direct").map((link) => scope.fromPeer(link));
  const tunnels = links.filter(({ kind }) => kind !== "direct").map((link) => `"${channelDeviceName(link)}"`);
  return tunnels.length === 0 ? direct : [...direct, `iifname ${oneOf(tunnels)}`];
}

/** Other hosts of the fabric use a private address without the public one. */
function fromFabric({ state, words }: RuleScope): string[] {
  const own = visitedAddresses(state).flatMap(({ address }) => (address.onHost === undefined ? address.private : []));
  return own.length === 0
    ? []
    : state.fabric.map((prefix) => `${words.daddr} ${oneOf(own)} ${words.saddr} ${formatPrefix(prefix)}`);
}
