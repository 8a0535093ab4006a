/** Checks that an agent's desired state is consistent, before anything in the kernel changes. See also address-faults.ts. */

import type { BatonError } from "../../../core/api/error.ts";
import { type IpAddress, prefixContains } from "../../../core/flow/address.ts";
import { entryWith } from "../../../core/node/entries.ts";
import type { AgentAddress, AgentState, Link } from "../../../core/node/state.ts";

/** Returns the first error, or undefined if the state is valid. */
export function checkAgentState(state: AgentState): BatonError | undefined {
  return checkFabric(state) ?? checkLinks(state) ?? checkAddresses(state);
}

function checkFabric(state: AgentState): BatonError | undefined {
  if (state.addresses.length + state.links.length === 0) return undefined;
  if (state.fabric.length === 0)
    return invalid("the state has no fabric prefixes, so internal and external traffic can't be distinguished");
  if (state.fabric.some((prefix) => prefixContains(prefix, state.probeSource)))
    return invalid(`the probe source ${state.probeSource} is within the fabric; it must be an unused address outside`);
  return undefined;
}

function checkLinks(state: AgentState): BatonError | undefined {
  const ids = new Set<number>();
  for (const link of state.links) {
    if (ids.has(link.id)) return invalid(`link ${link.id} occurs twice`);
    ids.add(link.id);
    const fault = checkLink(link);
    if (fault !== undefined) return fault;
  }
  return undefined;
}

function checkLink(link: Link): BatonError | undefined {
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

function checkAddresses(state: AgentState): BatonError | undefined {
  const used = new Set<IpAddress>();
  for (const address of state.addresses) {
    if (used.has(address.private)) return invalid(`${address.private} is assigned to two public addresses`);
    used.add(address.private);
    const fault = checkEgress(address, state.links);
    if (fault !== undefined) return fault;
    const stray = address.follows.find((follow) => entryWith(state.links, "id", follow.link)?.ownerEnd !== false);
    if (stray !== undefined)
      return invalid(
        `flows of ${stray.owner} are to be followed through link ${stray.link}, which is missing in the state`,
      );
  }
  return undefined;
}

function checkEgress({ address, egress }: AgentAddress, links: readonly Link[]): BatonError | undefined {
  if (egress.kind === "normal") return undefined;
  const link = entryWith(links, "id", egress.link);
  if (link?.ownerEnd !== (egress.kind !== "relay"))
    return invalid(`packets from ${address} are to use link ${egress.link}, which is missing in the state`);
  const path = egress.kind === "direct" ? "direct" : "channel";
  if (egress.kind === "armed" || path === link.returnPath) return undefined;
  return invalid(`${address} has egress ${egress.kind}, but its link ${link.id} has return path ${link.returnPath}`);
}

function invalid(message: string): BatonError {
  return { code: "INVALID_ARGUMENT", message };
}
