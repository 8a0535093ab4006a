/** Says whose new connections the rules of a cluster's agent note (nft/attempt-rules.ts). */

import { familyOf, formatPrefix } from "../../../core/flow/address.ts";
import type { ClientWatch } from "../../../core/node/clients.ts";
import type { AgentAddress, AgentState, Link } from "../../../core/node/state.ts";
import type { AttemptScope } from "../nft/attempt-rules.ts";
import { hasRole } from "../nft/mark.ts";
import { channelDeviceName } from "../nft/names.ts";
import { oneOf } from "../nft/one-of.ts";
import { familyWords } from "../nft/rule-family.ts";
import type { RuleScope } from "./rule-scope.ts";

export interface WatchedAddress {
  readonly watch: ClientWatch;
  readonly address: AgentAddress;
}

/** The watches of the addresses that the state has. */
export function watchedAddresses({ addresses }: AgentState, watches: readonly ClientWatch[]): WatchedAddress[] {
  if (watches.length === 0) return [];
  const watchesOf = Map.groupBy(watches, ({ address }) => address);
  return addresses.flatMap((address) => (watchesOf.get(address.address) ?? []).map((watch) => ({ watch, address })));
}

function watchedIn({ state, host }: RuleScope): WatchedAddress[] {
  const { clientWatches = [], baselineWatches = [] } = state;
  return watchedAddresses(state, [...clientWatches, ...baselineWatches, ...(host.lastingWatches ?? [])]);
}

/** One for each address family that has a watch. */
export function attemptScopes(scopes: readonly RuleScope[]): AttemptScope[] {
  const all = scopes.flatMap((scope) => watchedIn(scope).map((watched) => ({ ...watched, scope })));
  return Array.from(
    Map.groupBy(all, ({ address }) => familyOf(address.private)),
    ([family, watched]) => {
      const addresses = new Set(watched.map(({ address }) => address.private));
      const own = [...new Set(watched.map(({ scope }) => scope))];
      const indirect = own.flatMap((scope) => [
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
        ports: watched.flatMap(({ watch }) => watch.ports),
        indirect,
        relayed: own.slice(0, 1).map(({ host }) => hasRole(host.marks, "returned")),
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
function fromFabric(scope: RuleScope): string[] {
  const { state, words } = scope;
  const own = new Set(watchedIn(scope).flatMap(({ address }) => (address.onHost === undefined ? address.private : [])));
  return own.size === 0
    ? []
    : state.fabric.map((prefix) => `${words.daddr} ${oneOf([...own])} ${words.saddr} ${formatPrefix(prefix)}`);
}
