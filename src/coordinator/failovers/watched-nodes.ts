/** Finds the guarded addresses, and tells the nodes what to watch for them. */
import { type Guarded, watchOrders } from "../../failover/guarded.ts";
import { choosePrivate } from "../../inventory/inventory.ts";
import { noWatch } from "../../node/state.ts";
import { placementOf } from "../../remap/address-remaps.ts";
import type { NodeSession } from "../nodes/fenced-node.ts";
import type { ClusterState } from "../state/cluster-state.ts";

export function guardedAddresses(cluster: ClusterState): Guarded[] {
  const { settings, nodes } = cluster.inventory;
  return [...settings].flatMap(([address, { standbys: names = [], checks = [] }]) => {
    const remaps = cluster.addressRemaps(address);
    if (remaps === undefined || names.length === 0) return [];
    const { instance: holder, private: own, generation, edge } = placementOf(remaps);
    const standbys = names.flatMap((instance) => {
      const node = instance === holder ? undefined : nodes.get(instance);
      const chosen = node && choosePrivate(node, address, edge?.onHost === true ? [] : cluster.reservedAt(instance));
      return chosen?.ok ? [{ instance, private: chosen.value }] : [];
    });
    const hasGateways = edge === undefined;
    return { address, holder: { instance: holder, private: own, generation }, standbys, checks, hasGateways };
  });
}

export class WatchedNodes {
  /** The last order of each stream, as text. */
  readonly #sent = new WeakMap<NodeSession, string>();

  /** A node keeps its order across streams, so one that still reports about it gets the empty order. */
  order(guarded: readonly Guarded[], { nodes, world }: ClusterState): void {
    const orders = watchOrders(guarded, world);
    for (const { name, session } of nodes.values()) {
      if (session === undefined) continue;
      const { hosts, checks } = (world.agents.get(name) ?? world.gateways.get(name))?.status ?? {};
      const order = orders.get(name) ?? (this.#sent.has(session) || hosts || checks ? noWatch : undefined);
      const text = order && JSON.stringify(order);
      if (order === undefined || text === undefined || text === this.#sent.get(session)) continue;
      this.#sent.set(session, text);
      session.watch?.(order);
    }
  }
}
