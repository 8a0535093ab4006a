/**
 * The projection with the wrong order: the source uses the channel before the gateways accept E_T→P. This violates SPEC
 * O1 and O3 on purpose. swap-order.ts loads it instead of the right one.
 */
import type { GatewayTables } from "../../src/core/node/gateway-change.ts";
import type { AgentState } from "../../src/core/node/state.ts";
import type { AddressRemaps } from "../../src/core/remap/address-remaps.ts";
import { gatewayOrders as rightOrders } from "../../src/core/remap/edges/gateway-orders.ts";
import * as right from "../../src/core/remap/projection.ts";

// biome-ignore lint/performance/noBarrelFile: replaces the whole module
export * from "../../src/core/remap/projection.ts";

export function projectAgent(
  name: string,
  known: readonly AddressRemaps[],
  config: right.ProjectionConfig,
): AgentState {
  const state = right.projectAgent(name, known, config);
  const addresses = state.addresses.map((address) => {
    if (address.egress.kind !== "armed") return address;
    return { ...address, egress: { kind: "channel", link: address.egress.link } as const };
  });
  return { ...state, addresses };
}

export function gatewayOrders(remaps: AddressRemaps): GatewayTables {
  const part = rightOrders(remaps);
  const early = remaps.pending?.record.phase.kind === "arming" ? remaps.pending.record.targetPrivate : undefined;
  return { ...part, accepts: part.accepts.filter((accept) => accept.private !== early) };
}
