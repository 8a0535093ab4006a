/**
 * Drives nodes and remaps while this coordinator leads: events enter here, and the pure state machine turns them into
 * effects.
 *
 * node-streams.ts handles the nodes, remap-steps.ts the remaps, and leadership.ts the end of the leadership.
 */

import type { RemapOrder } from "../core/api/requests.ts";
import { accept, type Result, reject } from "../core/api/result.ts";
import type { LayoutMap } from "../core/flow/layout.ts";
import { type InventoryEntry, withRevision } from "../core/inventory/inventory.ts";
import type { NodeHello, NodeStatus } from "../core/node/status.ts";
import { instancesOf } from "../core/remap/address-remaps.ts";
import type { RemapRecord, Wait } from "../core/remap/record.ts";
import { takeUp } from "../core/remap/record.ts";
import type { Bounds, RemapEvent } from "../core/remap/transition.ts";
import type { Logger } from "../runtime/log.ts";
import type { Audit, Dependencies } from "./dependencies.ts";
import { Leadership, noLongerLeader } from "./election/leadership.ts";
import type { FencedNode, NodeSession } from "./nodes/fenced-node.ts";
import { NameDisputes } from "./nodes/name-disputes.ts";
import { NodeStreams } from "./nodes/node-streams.ts";
import { RemapSteps } from "./remaps/remap-steps.ts";
import type { CommandEffect } from "./remaps/remap-writes.ts";
import type { ClusterState } from "./state/cluster-state.ts";

export type RemapCommand = Extract<RemapEvent, { kind: RemapOrder["kind"] }>;

export interface NewRemap {
  readonly record: RemapRecord;
  readonly audit: Audit;
}

/** Maximum number of first records of one request that are being written at a time. */
const writtenAtOnce = 16;

export class Reconciler {
  readonly disputes: NameDisputes;
  readonly #cluster: ClusterState;
  readonly #dependencies: Dependencies;
  readonly #log: Logger;
  readonly #leadership: Leadership;
  readonly #nodes: NodeStreams;
  readonly #steps: RemapSteps;

  constructor(cluster: ClusterState, dependencies: Dependencies, bounds: Bounds, log: Logger) {
    this.#cluster = cluster;
    this.#dependencies = dependencies;
    this.#log = log;
    this.#leadership = new Leadership(dependencies);
    this.#steps = new RemapSteps(cluster, dependencies, bounds, log, this.#leadership);
    const record = (entry: InventoryEntry): void => void this.change(entry);
    const parts = { cluster, leadership: this.#leadership, clock: dependencies.clock, log };
    this.disputes = new NameDisputes({ ...parts, bounds });
    this.#nodes = new NodeStreams({ ...parts, disputes: this.disputes, record });
  }

  /** Ends the leadership. From now on nothing is sent or stored. */
  stop(): void {
    this.#leadership.stop();
  }

  get stopped(): boolean {
    return this.#leadership.stopped;
  }

  /** Whether a record of this remap is being written. */
  isStoring(id: string): boolean {
    return this.#steps.isStoring(id);
  }

  /** Time since this leadership began. */
  get ledMs(): number {
    return this.#leadership.ledMs;
  }

  /** Calls back when this leadership ends. */
  onStop(listener: () => void): Disposable {
    return this.#leadership.onStop(listener);
  }

  connect(hello: NodeHello, session: NodeSession): void {
    if (!this.#nodes.connect(hello, session)) return;
    if (hello.kind === "gateway") this.observeAll();
    else this.#steps.observe(this.#cluster.openRemapsAt(hello.name).map(({ record }) => record.id));
  }

  report(name: string, session: NodeSession, status: NodeStatus): void {
    const node = this.#nodes.report(name, session, status);
    if (node !== undefined) this.#observeFor(node);
  }

  disconnect(name: string, session: NodeSession): void {
    const node = this.#nodes.disconnect(name, session);
    if (node?.kind === "gateway") this.observeAll();
    else if (node !== undefined) this.#observeFor(node);
  }

  /** See {@link NodeStreams.absentMs}. */
  absentMs(name: string): number | undefined {
    return this.#nodes.absentMs(name);
  }

  /** Evaluates every open remap. The leader also calls this at intervals, so that deadlines are noticed. */
  observeAll(): void {
    this.#steps.review(this.#cluster.openRemaps());
    this.#dependencies.clock.defer(() => this.#steps.publishProgress());
  }

  /**
   * Evaluates the remaps for which a change of this node matters now. Of a gateway these are the remaps that wait for
   * it; for the others the next {@link observeAll} notices the change.
   */
  #observeFor({ name, kind }: FencedNode): void {
    // A proof may come back to another gateway than its sender.
    const mayEnd = (wait: Wait): boolean => wait.node === name || wait.kind === "proof" || wait.kind === "size";
    const concerned =
      kind === "agent"
        ? this.#cluster.openRemapsAt(name)
        : this.#cluster.openRemaps().filter(({ live }) => live.waits.some(mayEnd));
    this.#steps.review(concerned);
  }

  /** Stores an inventory entry and applies it. */
  async change(wanted: InventoryEntry, audit?: Audit): Promise<Result<InventoryEntry>> {
    const entry = withRevision(this.#cluster.inventory, wanted, audit && this.#dependencies.clock.nowMs());
    try {
      await this.#dependencies.store.putInventory(entry, audit);
    } catch (error) {
      return this.#leadership.storeFailed(error);
    }
    // The entry is stored, so the next leader applies it.
    if (this.#leadership.isOver()) return accept(entry);
    if (entry.kind === "node-removed") this.#nodes.endRemoved(entry.name);
    const before = entry.kind === "address-removed" ? this.#cluster.addressRemaps(entry.address) : undefined;
    const { mayTranslate } = this.#cluster.edges;
    this.#cluster.apply(entry);
    if (entry.kind === "node-set") this.#renumber(entry.record.name);
    // Otherwise a node that registers changes no desired state, and neither does what an operator sets.
    if (entry.kind === "node-set" || entry.kind === "address-settings" || entry.kind === "cordon") return accept(entry);
    const agents =
      entry.kind === "address-set" ? [entry.record.instance] : before === undefined ? [] : instancesOf(before);
    const changesSpares = this.#cluster.edges.mayTranslate !== mayTranslate;
    this.#cluster.project(changesSpares ? this.#cluster.world.agents.keys() : agents, true);
    this.observeAll();
    return accept(entry);
  }

  #renumber(instance: string): void {
    const agents = this.#cluster.renumber(instance);
    if (agents.length === 0) return;
    this.#log.info({ node: instance }, "the addresses of an instance use its new private address");
    this.#cluster.project(agents, false);
    this.observeAll();
  }

  /** Applies the bucket layouts of the newest epoch. */
  applyLayouts(layouts: LayoutMap): void {
    if (this.#leadership.isOver()) return;
    const agents = this.#cluster.applyLayouts(layouts);
    if (agents.length === 0) return;
    this.#cluster.project(agents, false);
    this.observeAll();
  }

  /** Stores that the nodes' present states are accepted, and sends held-back nodes their desired states. */
  async beginAnew(audit: Audit): Promise<Result<readonly string[]>> {
    if (this.#leadership.isOver()) return reject(noLongerLeader);
    const { acceptedTerm, term } = this.#cluster;
    const heldBack = this.#cluster.unexplained().flatMap(({ name, acceptable }) => (acceptable ? [name] : []));
    try {
      if (acceptedTerm < term) await this.#dependencies.store.putAccepted(term, audit);
    } catch (error) {
      return this.#leadership.storeFailed(error);
    }
    // The acceptance is stored, so the next leader releases the nodes.
    if (this.#leadership.isOver()) return accept(heldBack);
    const released = this.#cluster.acceptAll();
    this.#log.warn({ nodes: released }, "an operator ran begin-anew: these nodes are no longer held back");
    this.observeAll();
    return accept(released);
  }

  /** Returns the names of the nodes that are no longer held back. */
  async endRollCall(audit?: Audit): Promise<Result<readonly string[]>> {
    const stored = await this.write(async () => await this.#cluster.rollCall?.end(audit));
    if (!stored.ok) return stored;
    if (this.#leadership.isOver()) return accept([]);
    const released = this.#cluster.reconsider();
    this.observeAll();
    return accept(released);
  }

  /** Keeps the leader from writing after its leadership, and ends the leadership if the write fails. */
  async write(put: () => Promise<unknown>): Promise<Result<void>> {
    if (this.#leadership.isOver()) return reject(noLongerLeader);
    try {
      await put();
      return accept(undefined);
    } catch (error) {
      return this.#leadership.storeFailed(error);
    }
  }

  /** Stores new remaps, and starts them once all are stored. */
  async begin(remaps: readonly NewRemap[]): Promise<Result<void>> {
    const group = remaps.length > 1 ? remaps.map(({ record }) => record.id) : undefined;
    const { store } = this.#dependencies;
    for (let first = 0; first < remaps.length; first += writtenAtOnce) {
      const part = remaps.slice(first, first + writtenAtOnce);
      const stored = await this.write(() =>
        Promise.all(part.map(({ record, audit }) => store.putRemap(record, audit, group))),
      );
      if (!stored.ok) return stored;
    }
    // If the leadership has ended meanwhile, the next leader starts the stored remaps.
    if (!this.#leadership.isOver()) for (const { record } of remaps) this.#steps.begin(takeUp(record, false));
    return accept(undefined);
  }

  command(id: string, event: RemapCommand, audit: Audit): Promise<Result<CommandEffect>> {
    return this.#steps.command(id, event, audit);
  }
}
