/** Says whose new connections the rules of a cluster's agent note (nft/attempt-rules.ts). */

import { familyOf, formatPrefix, type IpAddress } from "../../../core/flow/address.ts";
import type { ClientWatch } from "../../../core/node/clients.ts";
import { type AgentAddress, type AgentState, hasSwitched, type Link } from "../../../core/node/state.ts";
import type { AttemptScope } from "../nft/attempt-rules.ts";
import type { Rule } from "../nft/hook-chains.ts";
import { hasRole } from "../nft/mark.ts";
import { channelDeviceName, setName } from "../nft/names.ts";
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

/** The addresses that have moved away, and are not on their way back. */
function departedIn({ state, host }: RuleScope): IpAddress[] {
  const arriving = [...(state.clientWatches ?? []), ...(host.lastingWatches ?? [])];
  const counted = new Set(watchedAddresses(state, arriving).map(({ address }) => address.private));
  return watchedAddresses(state, state.baselineWatches ?? []).flatMap(({ address }) =>
    hasSwitched(address.egress) && !counted.has(address.private) ? address.private : [],
  );
}

/** The fast path hides these datagrams too. */
function acceptFollowed(scope: RuleScope, index: number): Rule[] {
  const { daddr, datagramIn } = scope.words;
  const accept = ({ follows }: AgentAddress): string[] =>
    follows.map(({ link }) => `${datagramIn} ${scope.set(setName.ofLink("udp", link))} accept`);
  return scope.byAddress(`followed_${index}`, daddr, scope.state.addresses, accept, "meta l4proto udp");
}

/** One for each address family that has a watch. */
export function attemptScopes(scopes: readonly RuleScope[]): AttemptScope<Rule>[] {
  const all = scopes.flatMap((scope) => watchedIn(scope).map((watched) => ({ ...watched, scope })));
  return Array.from(
    Map.groupBy(all, ({ address }) => familyOf(address.private)),
    ([family, watched]) => {
      const addresses = new Set(watched.map(({ address }) => address.private));
      const own = [...new Set(watched.map(({ scope }) => scope))];
      const departed = new Set(own.flatMap(departedIn));
      const indirect = own.flatMap((scope) => [
        ...fromPeers(
          scope,
          scope.state.links.filter(({ localPrivate }) => addresses.has(localPrivate)),
        ),
        `${scope.words.saddr} ${scope.state.probeSource}`,
        ...fromFabric(scope),
      ]);
      return {
        words: familyWords[family],
        addresses: [...addresses].filter((address) => !departed.has(address)),
        departed: [...departed],
        followed: own.flatMap(acceptFollowed),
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
