/** Changes an address's orders so that its share and its affinity send an instance no new flows. Open flows stay. */

import type { AgentAddress, AgentState } from "./state.ts";
import type { HostReport } from "./status.ts";

/** `instance` is an earlier holder, or the relay that has these orders. */
export function bypassSource(address: AgentAddress, instance: string): AgentAddress {
  const { share, egress } = address;
  const followed = address.follows.find(({ owner }) => owner === instance);
  // The affinity of a relay's own clients is an option of its link to the holder.
  const link = followed?.link ?? (egress.kind === "relay" ? egress.link : undefined);
  const follows = address.follows.map((follow) => {
    const { clientAffinityMs: _ended, ...rest } = follow;
    return follow.link === link ? rest : follow;
  });
  return { ...address, follows, ...(share?.source === instance && { share: { ...share, percent: 100 } }) };
}

/** The source of the share gets all new flows, also those of the target's clients. */
export function bypassTarget(address: AgentAddress): AgentAddress {
  const { share } = address;
  return share === undefined ? address : { ...bypassSource(address, share.source), share: { ...share, percent: 0 } };
}

/** What an agent does without a leader, which may have died with the source. Returns `state` if no owner is silent. */
export function bypassSilent(state: AgentState, hosts: readonly HostReport[]): AgentState {
  const silent = new Set(hosts.flatMap(({ host, answers }) => (answers ? [] : host)));
  if (!state.links.some(({ peerPrivate }) => silent.has(peerPrivate))) return state;
  const addresses = state.addresses.map((address) => {
    const toHolder = address.egress.kind === "relay" ? address.egress.link : undefined;
    return address.follows
      .filter(({ ownerPrivate, link }) => silent.has(ownerPrivate) && link !== toHolder)
      .reduce((orders, { owner }) => bypassSource(orders, owner), address);
  });
  return { ...state, addresses };
}
