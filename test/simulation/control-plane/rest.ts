/** Decides whether the cluster has come to rest after the faults, and says what is missing otherwise. */

import type { Leader } from "../../../src/coordinator/leader.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { type AgentState, isAtRest } from "../../../src/core/node/state.ts";
import { holderOf, relayOf } from "../../../src/core/remap/address-remaps.ts";
import type { SimulatedNode } from "./node.ts";
import { entriesOf } from "./traffic.ts";
import type { World } from "./world.ts";

/** Clients close their connections, and the operator gives the targets all new ones. A drain may wait for both. */
export function endDrains({ agents, leaders }: World): void {
  for (const agent of agents) for (const [address, flows] of agent.flows) if (flows > 0) agent.close(address);
  for (const { coordinator, clock } of leaders)
    for (const { record, live } of coordinator.leader?.cluster.openRemaps() ?? [])
      if (record.ramp === undefined && live.waits.some(({ kind }) => kind === "share"))
        clock.defer(() => void coordinator.orderRemap(record.id, { kind: "share", percent: 100 }, "operator"));
}

/** Undefined if the cluster is at rest. */
export function unrestOf(world: World): string | undefined {
  const { leaders, nodes, provider } = world;
  const leader = leaders[0]?.coordinator.leader;
  if (leader === undefined || leaders.length > 1) return `${leaders.length} coordinators lead`;
  const open = leader.cluster.openRemaps().map(({ record, live }) => {
    const waits = live.waits.map(({ node, what }) => `${node} ${what}`).join("; ");
    return `${record.id} is ${record.phase.kind}, and waits for ${waits || "nothing"}`;
  });
  if (open.length > 0) return open.join(". ");
  const [evacuation] = leader.evacuations.list(true);
  if (evacuation !== undefined) return `evacuation ${evacuation.id} is ${evacuation.phase}`;
  if (provider.flipsDue > 0) return "the provider has not carried out all requests";
  const members = nodes.filter(({ name }) => !world.revoked.has(name));
  return members.map((node) => unrestAt(node, leader)).find(Boolean) ?? misplaced(world, leader);
}

function unrestAt(node: SimulatedNode, { cluster, term }: Leader): string | undefined {
  const { name, held, agentState, gatewayState } = node;
  const known = cluster.nodes.get(name);
  if (known?.unexplained !== undefined) return `${name} is held back: ${known.unexplained}`;
  if (known?.connected !== true || !known.current || held?.term !== term) return `${name} lacks the leader's state`;
  if ([...cluster.inventory.addresses.keys()].some((address) => leavesRules(cluster, address))) return undefined;
  // A source that was lost keeps the order to end its connections (R14).
  const { discards: _kept, ...orders } = agentState ?? {};
  const isClean = agentState === undefined ? gatewayState?.accepts.length === 0 : isAtRest(orders as AgentState);
  return isClean ? undefined : `${name} keeps orders of a remap that has ended`;
}

/** A relay and a port mapping stay after their remap. */
function leavesRules(cluster: Leader["cluster"], address: IpAddress): boolean {
  const remaps = cluster.addressRemaps(address);
  return cluster.inventory.addresses.get(address)?.ports !== undefined || (remaps && relayOf(remaps)) !== undefined;
}

function misplaced(world: World, { cluster }: Leader): string | undefined {
  for (const layout of world.layout.addresses) {
    const remaps = cluster.addressRemaps(layout.address);
    if (remaps === undefined) return `the leader does not know ${layout.address}`;
    const entries = new Set(entriesOf(world, layout).map(({ name }) => name));
    const { instance } = holderOf(remaps);
    if (entries.size !== 1 || !(entries.has(instance) || leavesRules(cluster, layout.address)))
      return `${instance} holds ${layout.address}, but its packets go to ${[...entries].join(" and ") || "nobody"}`;
  }
  return undefined;
}
