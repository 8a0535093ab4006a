/** Checks an agent's desired state before anything in the kernel changes. */

import type { BatonError } from "../../api/error.ts";
import type { ChannelKind } from "../../api/policy.ts";
import { familyOf, type IpAddress, prefixContains, prefixesOf } from "../../flow/address.ts";
import type { AgentAddress, AgentState, Link } from "../../node/state.ts";

export interface AgentAbilities {
  /** Addresses of this host's devices. */
  readonly addresses: ReadonlySet<IpAddress>;
  readonly channels: readonly ChannelKind[];
}

/** Returns the first error, or undefined if the state is valid. */
export function checkAgentState(state: AgentState, abilities: AgentAbilities): BatonError | undefined {
  return checkFabric(state) ?? checkLinks(state, abilities) ?? checkAddresses(state, abilities);
}

function checkFabric(state: AgentState): BatonError | undefined {
  if (state.addresses.length + state.links.length === 0) return undefined;
  if (state.fabric.length === 0)
    return invalid("the state has no fabric prefixes, so internal and external traffic can't be distinguished");
  const stray = state.addresses.find((address) => prefixesOf(familyOf(address.private), state.fabric).length === 0);
  if (stray !== undefined)
    return invalid(
      `the fabric has no prefix of the family of ${stray.private}: add one in the coordinators' configuration`,
    );
  if (state.fabric.some((prefix) => prefixContains(prefix, state.probeSource)))
    return invalid(`the probe source ${state.probeSource} is within the fabric; it must be an unused address outside`);
  return undefined;
}

function checkLinks(state: AgentState, abilities: AgentAbilities): BatonError | undefined {
  const ids = new Set<number>();
  for (const link of state.links) {
    if (ids.has(link.id)) return invalid(`link ${link.id} occurs twice`);
    ids.add(link.id);
    const fault = checkLink(link, abilities);
    if (fault !== undefined) return fault;
  }
  return undefined;
}

function checkLink(link: Link, abilities: AgentAbilities): BatonError | undefined {
  if (!abilities.channels.includes(link.kind)) {
    const message = `this kernel does not support ${link.kind} channels; it supports ${abilities.channels.join(", ")}`;
    return { code: "CHANNEL_UNAVAILABLE", message };
  }
  if (!abilities.addresses.has(link.localPrivate)) return missing(link.localPrivate);
  if ((link.kind === "wireguard" || link.kind === "ssh") && link.peerKey === undefined) {
    const message = `the public key of ${link.peer} is unknown; a ${link.kind} channel needs it`;
    return { code: "CHANNEL_UNAVAILABLE", message };
  }
  if (link.kind === "direct" && link.peerLinkAddress === "") {
    const message = `the link-layer address of ${link.peer} is unknown; a direct channel needs it to identify the packets of ${link.peer}`;
    return { code: "CHANNEL_UNAVAILABLE", message };
  }
  return undefined;
}

function checkAddresses(state: AgentState, abilities: AgentAbilities): BatonError | undefined {
  const used = new Set<IpAddress>();
  for (const address of state.addresses) {
    if (used.has(address.private)) return invalid(`${address.private} is assigned to two public addresses`);
    used.add(address.private);
    if (!abilities.addresses.has(address.private)) return missing(address.private);
    const fault = checkEgress(address, state.links);
    if (fault !== undefined) return fault;
    const stray = address.follows.find(
      (follow) => !state.links.some((link) => link.id === follow.link && !link.ownerEnd),
    );
    if (stray !== undefined)
      return invalid(
        `flows of ${stray.owner} are to be followed through link ${stray.link}, which is missing in the state`,
      );
  }
  return undefined;
}

function checkEgress({ address, egress }: AgentAddress, links: readonly Link[]): BatonError | undefined {
  if (egress.kind === "normal") return undefined;
  const link = links.find(({ id, ownerEnd }) => id === egress.link && ownerEnd === (egress.kind !== "relay"));
  if (link === undefined)
    return invalid(`packets from ${address} are to use link ${egress.link}, which is missing in the state`);
  const path = egress.kind === "direct" ? "direct" : "channel";
  if (egress.kind === "armed" || path === link.returnPath) return undefined;
  return invalid(`${address} has egress ${egress.kind}, but its link ${link.id} has return path ${link.returnPath}`);
}

function invalid(message: string): BatonError {
  return { code: "INVALID_ARGUMENT", message };
}

function missing(address: IpAddress): BatonError {
  const message = `no device of this host has the address ${address}: add it to a device, or remove it from privateAddresses`;
  return { code: "UNKNOWN_PRIVATE", message };
}
