/** Finds ports whose traffic another program exempts from connection tracking. The agent sees none of their flows. */

import { formatPrefix, type IpAddress, linkScopes } from "../../../core/flow/address.ts";
import { type Port, parsePort } from "../../../core/flow/port.ts";
import type { AgentAddress } from "../../../core/node/state.ts";
import type { Rule } from "../nft/hook-chains.ts";
import { setName } from "../nft/names.ts";
import { comparedPrefixesMax } from "../nft/one-of.ts";
import type { Chain, RuleScope } from "./rule-scope.ts";

/** Of look-ups of sockets. */
const lookupLimit = "limit rate 100/second burst 100 packets";

/** Without a channel, only rules of other programs can exempt a client's packet. */
function mayMeetUntracked({ state, host, tracks }: RuleScope): boolean {
  return state.addresses.length > 0 && tracks === "all" && (state.links.length > 0 || host.othersUntrack === true);
}

/** After connection tracking. */
export function toUntracked(scope: RuleScope): Rule[] {
  const { saddr, daddr } = scope.words;
  const { outsideFabric, state } = scope;
  if (!mayMeetUntracked(scope)) return [];
  const isUntracked = `ct state untracked ${outsideFabric(saddr)}`;
  const jump = (own: IpAddress): string => `jump ${scope.chain("without_tracking", own)}`;
  const addresses = state.addresses;
  if (state.links.length > 0)
    return scope.byAddress("untracked", daddr, addresses, (one) => jump(one.private), isUntracked);
  // A host at rest has no verdict map.
  const owns = addresses.map((address) => address.private);
  return [...Map.groupBy(owns, jump)].flatMap(([verdict, members], at) =>
    scope.listed(`exempt_${at}`, members, (set) => [`${isUntracked} ${daddr} ${set} ${verdict}`]),
  );
}

/** Only ports with a socket count, and no SYN, because a SYN proxy exempts only handshakes. */
export function untrackedChains(scope: RuleScope, { private: own }: AgentAddress, first: readonly string[]): Chain[] {
  if (!mayMeetUntracked(scope)) return [];
  const port = `${scope.words.daddr} . meta l4proto . th dport`;
  const set = scope.set(setName.ofAddress("untracked", own));
  const note = `${lookupLimit} socket transparent { 0, 1 } add ${set} { ${port} }`;
  const rules = [
    `${scope.words.saddr} ${scope.state.probeSource} return`,
    ...first,
    `${port} ${set} update ${set} { ${port} } return`,
    ...skipFabric(scope),
    `meta l4proto udp ${note}`,
    `tcp flags & syn == 0 ${note}`,
  ];
  return [{ name: scope.chain("without_tracking", own), rules }];
}

/** A fabric with many prefixes needs a set, which a packet can miss (see `inNoneOf`). Its port would count as exempt for minutes. */
function skipFabric({ words, state }: RuleScope): string[] {
  if (state.fabric.length + linkScopes.length <= comparedPrefixesMax) return [];
  return state.fabric.map((prefix) => `${words.saddr} ${formatPrefix(prefix)} return`);
}

const protocolsByNumber: Readonly<Record<number, string>> = { 6: "tcp", 17: "udp" };

/** Decodes the key of an element: the protocol and the port, each padded to four bytes. */
export function portOfElement([protocol = 0, , , , high = 0, low = 0]: Uint8Array): Port | undefined {
  return parsePort(`${protocolsByNumber[protocol]}/${(high << 8) | low}`);
}
