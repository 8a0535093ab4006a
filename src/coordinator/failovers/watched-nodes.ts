/** Finds the guarded addresses, and tells the nodes what to watch for them and which snapshots to publish. */

import { type Departures, departedInstances } from "../../core/failover/departed.ts";
import { fallbackOf } from "../../core/failover/fallback.ts";
import { type FedSource, type Guarded, peerEnds, watchOrders } from "../../core/failover/guarded.ts";
import { type AddressRecord, choosePrivate, type InstanceAddress } from "../../core/inventory/inventory.ts";
import { standbyLoss } from "../../core/inventory/standbys.ts";
import type { ClaimOrder, LanAddress } from "../../core/node/claim.ts";
import type { ClientWatch } from "../../core/node/clients.ts";
import { type BarrierRequest, noWatch, type WatchOrder } from "../../core/node/state.ts";
import type { Need } from "../../core/reach/needs.ts";
import { placementOf, relayOf } from "../../core/remap/address-remaps.ts";
import { feedsSource, isShared } from "../../core/remap/bypass.ts";
import { vacantFirst } from "../../core/remap/edges/survey.ts";
import { lastingWatch } from "../../core/remap/holder-clients.ts";
import type { NodeSession } from "../nodes/fenced-node.ts";
import type { LeaderReach } from "../reach/leader-reach.ts";
import type { ClusterState } from "../state/cluster-state.ts";

export function guardedAddresses(cluster: ClusterState): Guarded[] {
  const { settings } = cluster.inventory;
  const steered = [...cluster.remaps.values()].flatMap(({ record }) =>
    record.relay || isShared(record) ? record.address : [],
  );
  return [...new Set([...settings.keys(), ...steered])].flatMap((address) => {
    const chosen = settings.get(address) ?? {};
    const { standbys: names = [], checks = [] } = chosen;
    const remaps = cluster.addressRemaps(address);
    const fallback = remaps && fallbackOf(remaps, checks, cluster.world);
    const isImplicit = names.length === 0;
    if (remaps === undefined || (isImplicit && fallback === undefined)) return [];
    const { instance: holder, private: own, generation, edge } = placementOf(remaps);
    const standbys = standbysOf(placementOf(remaps), names, cluster);
    if (fallback !== undefined && !standbys.some(({ instance }) => instance === fallback.instance))
      standbys.push(fallback);
    const relay = remaps.split?.ports === undefined ? relayOf(remaps) : undefined;
    return {
      ...{ address, holder: { instance: holder, private: own, generation }, standbys, fallback, isImplicit },
      loss: standbyLoss(address, chosen, holder, cluster.inventory),
      // A share bypasses a sick target without a move.
      checks: isImplicit && fallback?.kind === "share" ? [] : checks,
      // Only named standbys allow a change at the gateways of a relayed address.
      hasGateways: edge === undefined && !(isImplicit && relay !== undefined),
      isOnHost: edge?.onHost === true,
      isRouted: edge?.name === "routed",
      isOnLan: edge?.name === "lan",
      relay: isImplicit ? undefined : relay,
    };
  });
}

function fedSources(cluster: ClusterState): FedSource[] {
  return cluster.openRemaps().flatMap((state) => {
    const { address, source, sourcePrivate } = state.record;
    const view = cluster.addressRemaps(address) && cluster.view(state);
    if (view === undefined || !feedsSource(state, view)) return [];
    return {
      address,
      instance: source,
      private: sourcePrivate,
      entry: view.later.holder,
      onHost: state.record.edge?.onHost === true,
      checks: view.ownChecks ?? [],
    };
  });
}

/** By the name of the agent. */
function lastingWatches(cluster: ClusterState): ReadonlyMap<string, readonly ClientWatch[]> {
  const watches = new Map<string, ClientWatch[]>();
  for (const state of cluster.remaps.values()) {
    const { address, target } = state.record;
    const remaps = cluster.addressRemaps(address);
    const watch = remaps?.flipped[0]?.record.id === state.record.id ? lastingWatch(remaps, cluster.world) : undefined;
    if (watch !== undefined) watches.set(target, [...(watches.get(target) ?? []), watch]);
  }
  return watches;
}

export function standbysOf(placed: AddressRecord, names: readonly string[], cluster: ClusterState): InstanceAddress[] {
  const { address, instance: holder, edge } = placed;
  const isOnHost = edge?.onHost === true;
  const survey = cluster.surveyAt(isOnHost ? undefined : edge?.name);
  return names.flatMap((instance) => {
    const node = instance === holder ? undefined : cluster.inventory.nodes.get(instance);
    const offered = node && vacantFirst(node, survey, cluster.inventory);
    const chosen = offered && choosePrivate(offered, address, isOnHost ? [] : cluster.reservedAt(instance));
    return chosen?.ok ? [{ instance, private: chosen.value }] : [];
  });
}

export class WatchedNodes {
  readonly #cluster: ClusterState;
  readonly #reach: LeaderReach | undefined;
  /** The last order of each stream: its needs, and the rest as text. */
  readonly #sent = new WeakMap<NodeSession, { readonly text: string; readonly needs: readonly Need[] | undefined }>();
  #orders: ReadonlyMap<string, WatchOrder> = new Map();
  /** The agent of each requested snapshot. */
  readonly #snapshots = new Map<BarrierRequest, string>();
  /** The agent of each inquiry. */
  readonly #inquiries = new Map<LanAddress, string>();
  #claims: ReadonlyMap<string, readonly ClaimOrder[]> = new Map();
  #peers: ReturnType<typeof peerEnds> = new Map();
  #clientWatches: ReturnType<typeof lastingWatches> = new Map();
  readonly #departures: (() => Departures) | undefined;
  #departed: readonly string[] = [];

  constructor(cluster: ClusterState, departures?: () => Departures, reach?: LeaderReach) {
    this.#reach = reach;
    this.#departures = departures;
    this.#cluster = cluster;
  }

  order(guarded: readonly Guarded[]): void {
    this.#reach?.update(guarded);
    this.#orders = watchOrders(guarded, this.#cluster.world, fedSources(this.#cluster));
    this.#peers = peerEnds(guarded, this.#cluster.world);
    this.#clientWatches = lastingWatches(this.#cluster);
    if (this.#departures !== undefined) this.#departed = departedInstances(this.#departures(), this.#cluster.world);
    for (const name of this.#cluster.nodes.keys()) this.#send(name);
  }

  /** The `urgent` agents get their orders now, and the others with the next call of {@link order}. */
  orderClaims(claims: ReadonlyMap<string, readonly ClaimOrder[]>, urgent: readonly string[]): void {
    this.#claims = claims;
    for (const name of new Set(urgent)) this.#send(name);
  }

  /** Has an agent ask its LAN for an address, until the result is disposed of. */
  inquire(name: string, inquiry: LanAddress): Disposable {
    this.#inquiries.set(inquiry, name);
    this.#send(name);
    return { [Symbol.dispose]: () => void this.#inquiries.delete(inquiry) };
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
    // The store may be older than the order of a node that is held back.
    if (session === undefined || nodes.get(name)?.unexplained !== undefined) return;
    const { hosts, checks } = (world.agents.get(name) ?? world.gateways.get(name))?.status ?? {};
    const snapshots = [...this.#snapshots].flatMap(([request, asked]) => (asked === name ? request : []));
    const ofClaims = this.#claimsOf(name);
    const probed = this.#cluster.nameProbes.get(name);
    const hasOrder =
      this.#orders.has(name) ||
      probed !== undefined ||
      this.#clientWatches.has(name) ||
      snapshots.length > 0 ||
      ofClaims.inquiries !== undefined;
    // An agent with claims keeps its order on disk, and need not report about it.
    const mayHaveOne = hosts || checks || nodes.get(name)?.hello?.features?.includes("claims");
    if (!(hasOrder || mayHaveOne || this.#sent.has(session))) return;
    const clientWatches = this.#clientWatches.get(name);
    const ofFailovers = this.#orders.get(name) ?? noWatch;
    const order = {
      ...ofFailovers,
      ...(probed && { hosts: [...new Set([...ofFailovers.hosts, ...probed])], heartbeat: true }),
      ...(clientWatches && { clientWatches }),
      ...(snapshots.length > 0 && { snapshots }),
      ...ofClaims,
    };
    const text = JSON.stringify(order, (_, value: unknown) => (typeof value === "bigint" ? String(value) : value));
    const needs = this.#reach?.needsOf(name);
    const sent = this.#sent.get(session);
    if (text === sent?.text && needs === sent.needs) return;
    this.#sent.set(session, { text, needs });
    session.watch?.(needs === undefined ? order : { ...order, needs });
  }

  #claimsOf(name: string): Pick<WatchOrder, "claims" | "peers" | "inquiries" | "dismissed" | "departed"> {
    const { world, inventory } = this.#cluster;
    const claims = this.#claims.get(name);
    const peers = this.#peers.get(name);
    const inquiries = [...this.#inquiries].flatMap(([inquiry, asked]) => (asked === name ? inquiry : []));
    const dismissed = (world.agents.get(name)?.status.claims ?? [])
      .filter(
        ({ address, takenFrom }) => takenFrom !== undefined && inventory.addresses.get(address)?.edge?.name !== "lan",
      )
      .map(({ address }) => address);
    return {
      ...(claims && { claims }),
      ...(peers && { peers: [...peers.values()] }),
      ...(inquiries.length > 0 && { inquiries }),
      ...(dismissed.length > 0 && { dismissed }),
      ...(this.#departed.length > 0 &&
        (claims !== undefined || this.#holdsOnLan(name)) && { departed: this.#departed }),
    };
  }

  #holdsOnLan(name: string): boolean {
    const { addresses } = this.#cluster.inventory;
    return [...this.#cluster.heldBy(name)].some((address) => addresses.get(address)?.edge?.name === "lan");
  }
}
