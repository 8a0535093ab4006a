/** Reads the leader's lists that the judgement of a cluster needs. `baton status` reads them over gRPC, and the leader in its own process. */
import type { Remap } from "../../../core/api/remap.ts";
import type {
  AddressView,
  FloatingAddressView,
  GatewayView,
  InstanceView,
  MemberView,
} from "../../../core/api/views.ts";
import type { NodeFacts } from "../../../core/status/facts.ts";
import { hasCause } from "./failover.ts";

export interface LeaderLists {
  listInstances(): Promise<readonly InstanceView[]>;
  listGateways(): Promise<readonly GatewayView[]>;
  listRemaps(filter: { readonly openOnly: true }): Promise<readonly Remap[]>;
  listFloatingAddresses(): Promise<readonly FloatingAddressView[]>;
  listAddresses(): Promise<readonly AddressView[]>;
  listMembers(): Promise<readonly MemberView[]>;
}

export async function nodesOf(leader: LeaderLists): Promise<NodeFacts> {
  const lists = [leader.listInstances(), leader.listGateways(), leader.listRemaps({ openOnly: true })] as const;
  const [instances, gateways, openRemaps, floating] = await Promise.all([...lists, leader.listFloatingAddresses()]);
  const nodes = { instances, gateways, openRemaps, floating };
  if (!instances.some(({ drained }) => drained)) return nodes;
  try {
    const [addresses, members] = await Promise.all([leader.listAddresses(), leader.listMembers()]);
    return { ...nodes, ofDrains: { addresses, members, remaps: openRemaps } };
  } catch (error) {
    // Gateways and trackers may not read these lists.
    if (hasCause(error, "role")) return nodes;
    throw error;
  }
}
