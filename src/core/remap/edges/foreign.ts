/** What all edges without baton's gateways have in common. The target's agent proves the channels. */
import type { AddressEdge } from "../../api/edge.ts";
import type { BatonError } from "../../api/error.ts";
import type { RemapPolicy } from "../../api/policy.ts";
import { formatPrefix, prefixContains } from "../../flow/address.ts";
import type { AgentAddress, Link } from "../../node/state.ts";
import { type AddressRemaps, holderOf, remapsInForce } from "../address-remaps.ts";
import type { AgentOrders, Edge } from "../edge.ts";
import { hasReached } from "../phase.ts";
import type { Proposal } from "../proposal.ts";
import { lackOf } from "../world.ts";
import { proofRequests } from "./proof-requests.ts";
import { returnRemarks } from "./return-risk.ts";

const none = (): never[] => [];

/** Options that need gateways, each with the reason. */
const gatewayOptions: readonly { readonly isSet: (policy: RemapPolicy) => boolean; readonly why: string }[] = [
  { isSet: ({ ports }) => ports !== undefined, why: "moves only whole addresses: omit policy.ports" },
  { isSet: ({ steer }) => steer !== undefined, why: "has no relays: omit policy.steer=source" },
  {
    isSet: ({ returnPath }) => returnPath === "direct",
    why: "takes replies only from the holder: omit policy.returnPath=direct",
  },
];

export function foreignEdge(edge: AddressEdge): Omit<Edge, "flip"> {
  return {
    entry: "target",
    storesReturn: true,
    holdsOpens: false,
    retiresInDrain: false,
    needsTunnel: edge.tunnel === true,
    refusals: (proposal) => refusals(edge, proposal),
    remarks: (proposal) => [...returnRemarks(edge, proposal), ...fabricRemarks(edge, proposal)],
    clientMtu: () => edge.packetSize ?? Number.POSITIVE_INFINITY,
    nodes: none,
    proofSenders: ({ agents }, { target }) => [agents.get(target) ?? []].flat(),
    orders: () => ({ gateways: { mappings: [], accepts: [], proofs: [] } }),
    atAgent: (name, remaps, orders) => atAgent(edge, name, remaps, orders),
    waits: { prepare: none, arm: none, retire: none, drained: none, finalize: none, abort: none },
  };
}

function refusals({ name }: AddressEdge, { policy, source, target, world }: Proposal): BatonError[] {
  return [
    ...gatewayOptions
      .filter(({ isSet }) => isSet(policy))
      .map(({ why }): BatonError => ({ code: "UNSUPPORTED", message: `edge ${name} ${why}` })),
    ...lackOf("edges", [source, target], world),
  ];
}

/** A translated address within the fabric probably has clients there. */
function fabricRemarks({ onHost }: AddressEdge, { address, source, world }: Proposal): string[] {
  const prefix = world.agents.get(source)?.applied?.fabric.find((each) => prefixContains(each, address));
  if (onHost || prefix === undefined) return [];
  return [
    `connections of clients within the fabric ${formatPrefix(prefix)} break: narrow it with  baton init --fabric`,
  ];
}

function atAgent(edge: AddressEdge, name: string, remaps: AddressRemaps, orders: AgentOrders): AgentOrders {
  const proofs = proofRequests(remaps, ({ record }, { ownerPrivate }) =>
    record.target === name ? { targetPrivate: ownerPrivate, answerPrivate: ownerPrivate } : undefined,
  );
  const { packetSize } = edge;
  const address = orders.address && { ...orders.address, holdOpens: false, ...(packetSize && { packetSize }) };
  if (!edge.onHost) return { ...orders, address, proofs };
  const own = remaps.base.address;
  const announce = isAnnouncing(name, remaps) && ({ announce: edge.name === "routed" ? "routed" : "lan" } as const);
  const onHost = (entry: AgentAddress): AgentAddress => ({
    ...entry,
    private: own,
    onHost: { hostAddress: entry.private, ...announce },
  });
  return {
    address: address && onHost(address),
    links: orders.links.map((link): Link => ({ ...link, localPrivate: own, hostAddress: link.localPrivate })),
    discards: orders.discards.length === 0 ? [] : [own],
    proofs,
  };
}

/** The source stops only after the target has begun, or the target of a later remap. */
function isAnnouncing(name: string, remaps: AddressRemaps): boolean {
  if (holderOf(remaps).instance === name) return true;
  for (const { record } of remapsInForce(remaps)) {
    if (hasReached(record.phase, "return")) return false;
    if (record.source === name) return true;
  }
  return false;
}
