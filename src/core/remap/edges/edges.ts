/** The edges, and which of them a request, a remap and an address have. */
import { type AddressEdge, isAgentEdge } from "../../api/edge.ts";
import type { RemapPolicy } from "../../api/policy.ts";
import type { Holder } from "../../inventory/inventory.ts";
import { type AddressRemaps, holderOf, relayOf, remapsInForce } from "../address-remaps.ts";
import type { Edge, EdgeOrders } from "../edge.ts";
import { keepsEntry } from "../entry.ts";
import type { RemapRecord } from "../record.ts";
import { announcingEdge } from "./announcing.ts";
import { drivenEdge } from "./driven.ts";
import { gateways } from "./gateways.ts";
import { steeringBehind } from "./steering.ts";

export const edges = { gateways, steering: steeringBehind(gateways) } as const satisfies Record<string, Edge>;

export interface EdgeChoice {
  readonly edge: Edge;
  /** The entry before the flip, if it is a relay or becomes one. */
  readonly relay: Holder | undefined;
}

/** A remap to the relay changes nothing at the gateways, whatever its policy is. */
export function chooseEdge(policy: RemapPolicy, target: string, remaps: AddressRemaps): EdgeChoice {
  if (remaps.base.edge !== undefined) return { edge: foreign(remaps.base.edge), relay: undefined };
  const relay = relayOf(remaps);
  if (policy.steer === "source") return { edge: edges.steering, relay: relay ?? holderOf(remaps) };
  return { edge: relay?.instance === target ? edges.steering : edges.gateways, relay };
}

export function edgeOf(record: RemapRecord): Edge {
  if (record.edge !== undefined) return foreign(record.edge);
  return keepsEntry(record) ? edges.steering : edges.gateways;
}

export function edgeOfAddress(remaps: AddressRemaps): Edge {
  if (remaps.base.edge !== undefined) return foreign(remaps.base.edge);
  const newest = remaps.pending ?? remapsInForce(remaps)[0];
  return newest === undefined ? edges.gateways : edgeOf(newest.record);
}

export function edgeOrders(remaps: AddressRemaps): EdgeOrders {
  return edgeOfAddress(remaps).orders(remaps);
}

function foreign(edge: AddressEdge): Edge {
  return isAgentEdge(edge.name) ? announcingEdge(edge, edge.name) : drivenEdge(edge);
}
