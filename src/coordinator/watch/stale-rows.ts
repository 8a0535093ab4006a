/** Finds the instances and addresses whose views may have changed. That costs far less than computing all views. */
import type { Explanation } from "../../core/api/cause.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { AgentFacts } from "../../core/remap/world.ts";
import type { ClusterState } from "../state/cluster-state.ts";

/** The reader empties the sets. */
export class StaleRows implements Disposable {
  readonly instances = new Set<string>();
  readonly addresses = new Set<IpAddress>();
  readonly floating = new Set<IpAddress>();
  readonly remaps = new Set<string>();
  readonly #cluster: ClusterState;
  readonly #listening: Disposable;
  readonly #agents = new Copy<string, AgentFacts>();
  readonly #heldBack = new Copy<string, unknown>();
  readonly #failoverTroubles = new Copy<string, readonly Explanation[]>();
  readonly #nameTroubles = new Copy<string, string>();
  readonly #drains = new Copy<string, string>();
  readonly #readyToLeave = new Copy<string, unknown>();
  readonly #ofAll = new Copy<string, unknown>();
  readonly #takers = new Copy<IpAddress, unknown>();
  readonly #covered = new Copy<IpAddress, unknown>();
  readonly #edgeTroubles = new Copy<IpAddress, unknown>();

  /** At first all rows are stale. */
  constructor(cluster: ClusterState) {
    this.#cluster = cluster;
    for (const address of cluster.inventory.addresses.keys()) this.addresses.add(address);
    this.#listening = cluster.listen({
      node: (name) => this.instances.add(name),
      address: (address) => this.#noteAddress(address),
      remap: (id) => this.remaps.add(id),
    });
  }

  [Symbol.dispose](): void {
    this.#listening[Symbol.dispose]();
  }

  /** Adds what depends on the nodes' reports, and on the leader's conclusions from them. */
  look(): void {
    const { world, edges, takers, covered, failoverTroubles } = this.#cluster;
    this.#agents.update(world.agents, (name, before, now) => this.#noteAgent(name, before, now));
    const heldBack = new Map(this.#cluster.unexplained().map(({ name, unexplained }) => [name, unexplained]));
    this.#heldBack.update(heldBack, (name) => this.instances.add(name));
    this.#failoverTroubles.update(failoverTroubles, (name, before, now) => {
      if (JSON.stringify(before) !== JSON.stringify(now)) this.instances.add(name);
    });
    this.#nameTroubles.update(this.#cluster.nameTroubles, (name) => this.instances.add(name));
    const drainOf = (name: string): [string, string] => [name, JSON.stringify(this.#cluster.drainView(name))];
    this.#drains.update(new Map(Array.from(this.#cluster.drains.keys(), drainOf)), (name) => this.instances.add(name));
    this.#readyToLeave.update(this.#cluster.readyToLeave, (name) => this.instances.add(name));
    const noteAddress = (address: IpAddress): void => this.#noteAddress(address);
    this.#takers.update(new Map(Array.from(takers, ([address, { instance }]) => [address, instance])), noteAddress);
    this.#covered.update(covered, noteAddress);
    this.#edgeTroubles.update(edges.troubles, noteAddress);
    // These decide whether the default route of any instance is a trouble.
    const ofAll = new Map<string, unknown>([["other edges", edges.foreign.size > 0]]);
    for (const { name, connected, hello } of world.gateways.values()) ofAll.set(name, connected && hello);
    this.#ofAll.update(ofAll, () => {
      for (const name of world.agents.keys()) this.instances.add(name);
    });
  }

  #noteAddress(address: IpAddress): void {
    this.addresses.add(address);
    for (const name of this.#cluster.instancesAt(address)) this.instances.add(name);
  }

  #noteAgent(name: string, before: AgentFacts | undefined, now: AgentFacts | undefined): void {
    const isSameHost = before?.hello === now?.hello && before?.connected === now?.connected;
    if (isSameHost && before?.applied === now?.applied && shownOf(before) === shownOf(now)) return;
    this.instances.add(name);
    for (const facts of [before, now]) {
      for (const { address } of facts?.status.floating ?? []) this.floating.add(address);
      if (!isSameHost) for (const other of this.#cluster.agentsSharing(facts?.hello)) this.instances.add(other);
    }
  }
}

/** The part of a report that views show. Heartbeats and the figures of drains don't change it. */
function shownOf(facts: AgentFacts | undefined): string {
  if (facts === undefined) return "";
  const { troubles, defaultHops, floating, flowsUnpublished, tracking, drainStatus } = facts.status;
  const faults = facts.faults.map(({ message }) => message);
  return JSON.stringify([faults, troubles, defaultHops, floating, flowsUnpublished, tracking?.bySnapshot, drainStatus]);
}

/** A copy of a map or set, which tells how the original has changed. */
class Copy<Key, Value> {
  readonly #known = new Map<Key, Value>();

  update(
    original: Pick<ReadonlyMap<Key, Value>, "has" | "size"> & { entries(): Iterable<[Key, Value]> },
    onChange: (key: Key, before: Value | undefined, now: Value | undefined) => void,
  ): void {
    for (const [key, now] of original.entries()) {
      const before = this.#known.get(key);
      if (before === now && (now !== undefined || this.#known.has(key))) continue;
      this.#known.set(key, now);
      onChange(key, before, now);
    }
    if (this.#known.size === original.size) return;
    for (const [key, before] of this.#known)
      if (!original.has(key) && this.#known.delete(key)) onChange(key, before, undefined);
  }
}
