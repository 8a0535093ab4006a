/** Finds the guarded addresses, and tells the nodes what to watch for them and which snapshots to publish. */
import { type Guarded, watchOrders } from "../../core/failover/guarded.ts";
import { choosePrivate } from "../../core/inventory/inventory.ts";
import { type BarrierRequest, noWatch, type WatchOrder } from "../../core/node/state.ts";
import { placementOf } from "../../core/remap/address-remaps.ts";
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
  readonly #cluster: ClusterState;
  /** The last order of each stream, as text. */
  readonly #sent = new WeakMap<NodeSession, string>();
  #orders: ReadonlyMap<string, WatchOrder> = new Map();
  /** The agent of each requested snapshot. */
  readonly #snapshots = new Map<BarrierRequest, string>();

  constructor(cluster: ClusterState) {
    this.#cluster = cluster;
  }

  order(guarded: readonly Guarded[]): void {
    this.#orders = watchOrders(guarded, this.#cluster.world);
    for (const name of this.#cluster.nodes.keys()) this.#send(name);
  }

  /** Adds a snapshot to an agent's order, until the result is disposed of. */
  ask(name: string, request: BarrierRequest): Disposable {
    this.#snapshots.set(request, name);
    this.#send(name);
    return { [Symbol.dispose]: () => void this.#snapshots.delete(request) };
  }

  /** A node keeps its order across streams, so one that still reports about it gets the empty order. */
  #send(name: string): void {
    const { nodes, world } = this.#cluster;
    const session = nodes.get(name)?.session;
    if (session === undefined) return;
    const { hosts, checks } = (world.agents.get(name) ?? world.gateways.get(name))?.status ?? {};
    const snapshots = [...this.#snapshots].flatMap(([request, asked]) => (asked === name ? request : []));
    if (!(this.#orders.has(name) || this.#sent.has(session) || hosts || checks || snapshots.length > 0)) return;
    const order = { ...(this.#orders.get(name) ?? noWatch), ...(snapshots.length > 0 && { snapshots }) };
    const text = JSON.stringify(order);
    if (text === this.#sent.get(session)) return;
    this.#sent.set(session, text);
    session.watch?.(order);
  }
}
