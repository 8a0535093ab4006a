/** The edges, and which of them a request, a remap and an address have. */
import type { RemapPolicy } from "../../api/policy.ts";
import type { Holder } from "../../inventory/inventory.ts";
import { type AddressRemaps, holderOf, relayOf, remapsInForce } from "../address-remaps.ts";
import type { Edge, EdgeOrders } from "../edge.ts";
import { keepsEntry } from "../entry.ts";
import type { RemapRecord } from "../record.ts";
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
  const relay = relayOf(remaps);
  if (policy.steer === "source") return { edge: edges.steering, relay: relay ?? holderOf(remaps) };
  return { edge: relay?.instance === target ? edges.steering : edges.gateways, relay };
}

export function edgeOf(record: RemapRecord): Edge {
  return keepsEntry(record) ? edges.steering : edges.gateways;
}

export function edgeOrders(remaps: AddressRemaps): EdgeOrders {
  const newest = remaps.pending ?? remapsInForce(remaps)[0];
  return (newest === undefined ? edges.gateways : edgeOf(newest.record)).orders(remaps);
}
