/**
 * Every reason to refuse a remap before it has started, in the order in which they are reported. The remap's edge adds its
 * own, and channel.ts says why no channel is possible.
 */

import type { BatonError, ErrorCode } from "../api/error.ts";
import { policyRefusals, type RemapPolicy } from "../api/policy.ts";
import { areSamePorts, type Port, portsPerAddressMax } from "../flow/port.ts";
import { type Inventory, unknownAddress, unknownInstance } from "../inventory/inventory.ts";
import { placeOfPort } from "../inventory/port-mappings.ts";
import { type AddressRemaps, addedPorts, placementOf, relayOf, stayingAt } from "./address-remaps.ts";
import { checkRefusals } from "./checks.ts";
import type { Edge } from "./edge.ts";
import { hasEnded } from "./phase.ts";
import { type Proposal, partText } from "./proposal.ts";
import { lackOf } from "./world.ts";

/** Refusals that need no proposal. `remaps` is undefined if the address is not mapped. */
export function requestRefusals(
  { address, target, policy }: Pick<Proposal, "address" | "target" | "policy">,
  remaps: AddressRemaps | undefined,
  inventory: Inventory,
): BatonError[] {
  const refusals = [...policyRefusals(policy)];
  if (remaps === undefined) return [...refusals, unknownAddress(inventory, address)];
  if (remaps.pending !== undefined) {
    const { id, phase } = remaps.pending.record;
    const message = `remap ${id} of ${address} is ${phase.kind}: wait until it drains, or abort it`;
    refusals.push({ code: "REMAP_IN_PROGRESS", message });
  }
  return inventory.nodes.get(target)?.kind === "agent" ? refusals : [...refusals, unknownInstance(inventory, target)];
}

export function refusalsOf(proposal: Proposal, edge: Edge): BatonError[] {
  return [
    ...sameInstance(proposal, edge),
    ...exclusions
      .filter(({ applies }) => applies(proposal, edge))
      .map(({ code, why }) => ({ code, message: why(proposal) })),
    ...partRefusals(proposal),
    ...agentRefusals(proposal),
    ...offlineRefusals(proposal),
    ...optionRefusals(proposal),
    ...edge.refusals(proposal),
  ];
}

/** A remap to the holder is possible if it takes a relay out of the path. */
function sameInstance({ address, source, target, policy, relay }: Proposal, edge: Edge): BatonError[] {
  if (source !== target || (relay !== undefined && edge.entry === "target")) return [];
  return [{ code: "SOURCE_IS_TARGET", message: `${target} holds ${partText(address, policy.ports)} already` }];
}

interface Exclusion {
  readonly applies: (proposal: Proposal, edge: Edge) => boolean;
  readonly code: ErrorCode;
  readonly why: (proposal: Proposal) => string;
}

/** Options that exclude each other. */
const exclusions: readonly Exclusion[] = [
  {
    applies: ({ policy, source, target, relay, remaps }) =>
      policy.offlineSource &&
      (source === relay?.instance ||
        (source === target && relay !== undefined) ||
        stayingAt(remaps, source) !== undefined),
    code: "INVALID_ARGUMENT",
    why: ({ source, address }) =>
      `${source} still receives packets for ${address} after this remap: omit policy.offlineSource`,
  },
  {
    applies: ({ policy }, edge) => policy.returnPath === "direct" && edge.entry === "same",
    code: "UNSUPPORTED",
    why: ({ entry }) => `the gateways translate only the private address of ${entry}: omit policy.returnPath=direct`,
  },
  {
    applies: ({ policy, entry, target }) => policy.unknown !== "follow" && entry !== target,
    code: "UNSUPPORTED",
    why: ({ entry }) => `${entry} passes on every packet that it does not know: omit policy.unknown`,
  },
  {
    applies: ({ policy, source, target }) => (!policy.follow || source === target) && drainOptionsOf(policy).length > 0,
    code: "INVALID_ARGUMENT",
    why: ({ policy }) => `this remap has no drain: omit policy.${drainOptionsOf(policy).join(" and policy.")}`,
  },
  {
    applies: ({ policy }) => policy.onFailure !== undefined && policy.checks === undefined && !policy.follow,
    code: "INVALID_ARGUMENT",
    why: () => "without a drain, policy.onFailure=return needs a check: add policy.checks",
  },
];

function drainOptionsOf(policy: RemapPolicy): string[] {
  const names = ["sharePercent", "rampMs", "cutOverMs", "closeIdleMs"] as const;
  return names.filter((name) => policy[name] !== undefined);
}

/** Options that the agents must know. */
function optionRefusals({ source, target, entry, policy, world }: Proposal): BatonError[] {
  return [
    ...checkRefusals(policy.checks ?? [], target, world),
    ...((policy.sharePercent ?? policy.rampMs) === undefined ? [] : lackOf("share", [source, target, entry], world)),
    ...((policy.cutOverMs ?? policy.closeIdleMs) === undefined ? [] : lackOf("cuts", [source], world)),
  ];
}

/** Refusals that concern ports with a mapping of their own. */
function partRefusals({ address, source, target, policy, remaps, world, holdings }: Proposal): BatonError[] {
  const other = holdings
    .rememberedOf(address)
    .find(({ record }) => !hasEnded(record) && !areSamePorts(record.policy.ports, policy.ports));
  if (other !== undefined) {
    const { id, policy: moving } = other.record;
    const message = `remap ${id} moves ${partText(address, moving.ports)}, and only one part of an address can move at a time: wait until it ends, or cut it`;
    return [{ code: "REMAP_IN_PROGRESS", message }];
  }
  const present = holdings.addressRemaps(address) ?? remaps;
  const relay = relayOf(present);
  const relayed = present.split?.ports;
  if (relay !== undefined && !areSamePorts(relayed, policy.ports)) {
    const message = `${relay.instance} relays ${partText(address, relayed)}, and no other part of the address can move meanwhile: end the relay first`;
    return [{ code: "UNSUPPORTED", message }];
  }
  if (remaps.split === undefined) return [];
  return [...selectionRefusals(remaps, policy.ports ?? []), ...lackOf("ports", [source, target], world)];
}

function selectionRefusals(remaps: AddressRemaps, ports: readonly Port[]): BatonError[] {
  const placed = placementOf(remaps);
  const sources = ports.map((port) => placeOfPort(placed, port).instance);
  if (new Set(sources).size > 1) {
    const where = ports.map((port, index) => `${port} at ${sources[index]}`).join(", ");
    return [{ code: "INVALID_ARGUMENT", message: `the ports have different sources (${where}): move them separately` }];
  }
  const added = addedPorts(remaps, ports).length;
  const count = (placed.ports?.length ?? 0) + added;
  if (added === 0 || count <= portsPerAddressMax) return [];
  const message = `${placed.address} would have ${count} port mappings, but the limit is ${portsPerAddressMax}: move ports back to the instance of their address`;
  return [{ code: "LIMIT_EXCEEDED", message }];
}

function agentRefusals({ source, target, policy, world, failover }: Proposal): BatonError[] {
  return [...new Set(policy.follow && failover?.unattended !== true ? [target, source] : [target])]
    .filter((name) => world.agents.get(name)?.connected !== true)
    .map((name) => {
      const hint = name === source ? "; use policy.follow=false to move the address without its connections" : "";
      return { code: "INSTANCE_DOWN", message: `the agent of ${name} is not connected${hint}` };
    });
}

/** The source must be able to go offline if the policy asks for that, and the target must not be going offline. */
function offlineRefusals({ source, target, policy, world, holdings }: Proposal): BatonError[] {
  const refusals: BatonError[] = [];
  const hello = world.agents.get(source)?.hello;
  if (policy.offlineSource && hello !== undefined && hello.offlineHook !== true) {
    const message = `the agent of ${source} has no command to take it offline: set offlineHook in its configuration, or omit policy.offlineSource and take ${source} offline yourself`;
    refusals.push({ code: "NO_OFFLINE_HOOK", message });
  }
  const leaving = holdings.takesOffline(target);
  if (leaving !== undefined)
    refusals.push({ code: "INSTANCE_DOWN", message: `${target} is being taken offline by remap ${leaving.record.id}` });
  return refusals;
}
