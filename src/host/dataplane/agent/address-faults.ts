/**
 * Finds the addresses of a state that this host can't serve. The agent applies the rest, and reports each fault for its
 * address alone.
 */

import type { BatonError } from "../../../core/api/error.ts";
import type { ChannelKind } from "../../../core/api/policy.ts";
import { familyOf, type IpAddress, prefixesOf } from "../../../core/flow/address.ts";
import { entryWith } from "../../../core/node/entries.ts";
import { type AgentState, hostAddressOf, type Link, localEndOf } from "../../../core/node/state.ts";
import type { NodeFault } from "../../../core/node/status.ts";

export interface AgentAbilities {
  /** Has the addresses of this host's devices that are up. */
  readonly deviceOf: ReadonlyMap<IpAddress, string>;
  readonly channels: readonly ChannelKind[];
  /** Why the kernel has refused the link's device or route; undefined if it has not. */
  failureOf(link: Link): BatonError | undefined;
}

/** A fault names the public address. A target does not know that address yet while it prepares, and names the link. */
export function addressFaults(state: AgentState, abilities: AgentAbilities): NodeFault[] {
  const ofAddresses = state.addresses.flatMap((entry) => {
    const fault = privateFault(hostAddressOf(entry), state, abilities);
    return fault === undefined ? [] : { ...fault, address: entry.address };
  });
  const ofLinks = state.links.flatMap((link) => {
    const ofPrivate = privateFault(localEndOf(link), state, abilities);
    const fault = ofPrivate ?? linkFault(link, abilities);
    if (fault === undefined) return [];
    const address = entryWith(state.addresses, "private", link.localPrivate)?.address;
    if (address === undefined) return { ...fault, link: link.id };
    return ofPrivate === undefined ? { ...fault, address } : [];
  });
  return [...ofAddresses, ...ofLinks];
}

/** Leaves out the addresses of a family that the fabric lacks. No rule could tell their internal from external packets. */
export function withinFabric(state: AgentState): AgentState {
  const strays = new Set(state.addresses.filter((each) => !hasPrefix(state, each.private)).map((each) => each.address));
  if (strays.size === 0) return state;
  return {
    ...state,
    addresses: state.addresses.filter(({ address }) => !strays.has(address)),
    links: state.links.filter(({ localPrivate }) => hasPrefix(state, localPrivate)),
    barriers: state.barriers.filter(({ address }) => !strays.has(address)),
  };
}

function hasPrefix({ fabric }: AgentState, own: IpAddress): boolean {
  return prefixesOf(familyOf(own), fabric).length > 0;
}

function privateFault(own: IpAddress, state: AgentState, { deviceOf }: AgentAbilities): BatonError | undefined {
  if (!hasPrefix(state, own)) {
    const message = `the fabric has no prefix of the family of ${own}: add one in the coordinators' configuration`;
    return { code: "INVALID_ARGUMENT", message };
  }
  if (deviceOf.has(own)) return undefined;
  const message = `no interface of this host has the address ${own}, or its interface is down: add the address to an interface that is up`;
  return { code: "UNKNOWN_PRIVATE", message };
}

function linkFault(link: Link, { channels, failureOf }: AgentAbilities): BatonError | undefined {
  if (channels.includes(link.kind)) return failureOf(link);
  const message = `this kernel does not support ${link.kind} channels; it supports ${channels.join(", ")}`;
  return { code: "CHANNEL_UNAVAILABLE", message };
}
