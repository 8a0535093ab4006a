/**
 * Tells the kernel which peer owns a flow, from watches at the trackers. The rules ask that peer first. They search as usual
 * if a flow is missing or the peer refuses it, so nothing here has to be complete or in time.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import type { WatchEvent } from "../../cluster/rpc/client/tracker-queries.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import { type Flow, type FlowKey, flowKeyText } from "../../core/flow/flow.ts";
import type { PeerView } from "../../floating/survey.ts";
import { SetFull } from "../../host/kernel/nftables/set-changes.ts";
import { type FlowWatcher, keepWatching } from "../follow/flow-watch.ts";

/** The kernel's sets of the peers' flows. */
export interface OwnerSets {
  /** @throws SetFull, KernelError */
  change(peer: IpAddress, action: "add" | "remove", flows: readonly FlowKey[]): void;
  /** Empties all sets. @throws Error */
  clear(): void;
}

export interface Owner {
  readonly address: IpAddress;
  readonly peer: IpAddress;
  readonly name: string;
}

/**
 * The peers whose flows of the address are worth watching. A holder asks no idle or dead peer, so it searches only among two
 * or more others. While one host has all connections, nobody watches.
 */
export function possibleOwners(peers: readonly PeerView[]): IpAddress[] {
  const busy = peers.filter(({ role, trouble }) => role !== "idle" && trouble === undefined);
  return busy.length < 2 ? [] : busy.map(({ address }) => address);
}

/** Flows that are written before other tasks run. */
const flowsPerTurn = 1_000;

export class OwnerHints implements Disposable {
  readonly #watcher: FlowWatcher;
  readonly #sets: OwnerSets;
  readonly #watches = new Map<string, OwnerWatch>();

  constructor(watcher: FlowWatcher, sets: OwnerSets) {
    this.#watcher = watcher;
    this.#sets = sets;
  }

  /** Flows that this agent has put into the sets. */
  get size(): number {
    return [...this.#watches.values()].reduce((sum, { size }) => sum + size, 0);
  }

  /** Watches exactly these owners. If an owner's previous watch is still removing its flows, a later call starts the new watch. */
  sync(owners: readonly Owner[]): void {
    const wanted = new Map(owners.map((owner) => [`${owner.address} ${owner.peer}`, owner]));
    for (const [id, watch] of this.#watches) if (wanted.get(id)?.name !== watch.owner.name) watch.end();
    for (const [id, owner] of wanted) {
      if (this.#watches.has(id)) continue;
      const watch = new OwnerWatch(owner, this.#watcher, this.#sets);
      this.#watches.set(id, watch);
      void watch.run().then(() => this.#watches.delete(id));
    }
  }

  /** Call it when the sets may have other elements than this agent has written. @throws Error */
  reset(): void {
    this[Symbol.dispose]();
    this.#sets.clear();
  }

  /** The flows stay in the sets, because the kernel uses them without an agent. */
  [Symbol.dispose](): void {
    for (const watch of this.#watches.values()) watch.abandon();
  }
}

class OwnerWatch {
  readonly owner: Owner;
  readonly #watcher: FlowWatcher;
  readonly #sets: OwnerSets;
  readonly #stop = new AbortController();
  /** The flows that this watch has put into the kernel's set. The size of that set limits this map. */
  readonly #written = new Map<string, FlowKey>();
  /** Written flows that the present snapshot has not had yet. */
  #unconfirmed = new Set<string>();
  #wasFull = false;

  constructor(owner: Owner, watcher: FlowWatcher, sets: OwnerSets) {
    this.owner = owner;
    this.#watcher = watcher;
    this.#sets = sets;
  }

  get size(): number {
    return this.#written.size;
  }

  /** Resolves when the watch has ended and its flows are removed. */
  async run(): Promise<void> {
    const { address, name: owner } = this.owner;
    await keepWatching(this.#watcher, { address, owner }, (event) => this.#take(event), this.#stop.signal);
    await this.#remove([...this.#written.keys()]).catch((error: unknown) =>
      this.#watcher.log.warn({ error, address, owner }, "could not remove a peer's flows from the kernel"),
    );
  }

  end(): void {
    this.#stop.abort();
  }

  /** Ends the watch without removing its flows. */
  abandon(): void {
    this.end();
    this.#written.clear();
  }

  async #take(event: WatchEvent): Promise<void> {
    if (event.kind === "snapshot" && event.first) this.#unconfirmed = new Set(this.#written.keys());
    const newest = [...new Map(event.flows.map((flow) => [flowKeyText(flow.key), flow]))];
    for (const [id] of newest) this.#unconfirmed.delete(id);
    await this.#remove(newest.flatMap(([id, flow]) => (staysAtOwner(flow) ? [] : [id])));
    await this.#add(newest.flatMap(([, flow]) => (staysAtOwner(flow) ? [flow.key] : [])));
    if (event.kind !== "snapshot" || !event.complete) return;
    await this.#remove([...this.#unconfirmed]);
    this.#unconfirmed.clear();
  }

  async #add(flows: readonly FlowKey[]): Promise<void> {
    for (let start = 0; start < flows.length; start += flowsPerTurn) {
      this.#stop.signal.throwIfAborted();
      const part = flows.slice(start, start + flowsPerTurn);
      if (!this.#fits(part)) return;
      for (const flow of part) this.#written.set(flowKeyText(flow), flow);
      await nextTurn();
    }
  }

  #fits(flows: readonly FlowKey[]): boolean {
    try {
      this.#sets.change(this.owner.peer, "add", flows);
      return true;
    } catch (error) {
      if (!(error instanceof SetFull)) throw error;
      if (!this.#wasFull)
        this.#watcher.log.warn(this.owner, "the set of a peer's flows is full: the rules search for the rest");
      this.#wasFull = true;
      return false;
    }
  }

  async #remove(ids: readonly string[]): Promise<void> {
    for (let start = 0; start < ids.length; start += flowsPerTurn) {
      const part = ids.slice(start, start + flowsPerTurn);
      const flows = part.flatMap((id) => this.#written.get(id) ?? []);
      if (flows.length === 0) continue;
      this.#sets.change(this.owner.peer, "remove", flows);
      for (const id of part) this.#written.delete(id);
      await nextTurn();
    }
  }
}

/** A handshake that a move interrupts belongs to the new holder. */
function staysAtOwner({ state }: Flow): boolean {
  return state === "open" || state === "closing";
}
