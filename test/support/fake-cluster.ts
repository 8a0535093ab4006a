/**
 * The core of a coordinator with nodes, trackers and a store that a test controls. States and statuses wait in queues,
 * so that they can be delivered in any order, lost or repeated. Flows are represented by their number at each instance.
 */

import pino from "pino";
import { type Audit, type AuditEntry, type Dependencies, StoreFault } from "../../src/coordinator/dependencies.ts";
import { DriverCalls } from "../../src/coordinator/edges/driver-calls.ts";
import { type KnownTerm, nextTerm, TermHistory } from "../../src/coordinator/election/term-history.ts";
import { WatchedNodes } from "../../src/coordinator/failovers/watched-nodes.ts";
import type { NodeSession } from "../../src/coordinator/nodes/fenced-node.ts";
import { Reconciler } from "../../src/coordinator/reconciler.ts";
import { InventoryRequests } from "../../src/coordinator/requests/inventory-requests.ts";
import { RemapRequests } from "../../src/coordinator/requests/remap-requests.ts";
import { SerialQueue } from "../../src/coordinator/requests/serial-queue.ts";
import { ClusterState } from "../../src/coordinator/state/cluster-state.ts";
import { defaultPolicy, type RemapPolicy } from "../../src/core/api/policy.ts";
import type { Remap } from "../../src/core/api/remap.ts";
import type { Result } from "../../src/core/api/result.ts";
import { type IpAddress, parseIpAddress, parsePrefix } from "../../src/core/flow/address.ts";
import {
  applyEntry,
  emptyInventory,
  type InventoryEntry,
  type InventoryTables,
} from "../../src/core/inventory/inventory.ts";
import type { AgentState, GatewayState } from "../../src/core/node/state.ts";
import { type RemapRecord, takeUp } from "../../src/core/remap/record.ts";
import { systemClock } from "../../src/runtime/clock.ts";
import type { FakeNode } from "./fake-node.ts";
import { FakeNodes, type FakeNodesOptions } from "./fake-nodes.ts";

export function ip(text: string): IpAddress {
  const address = parseIpAddress(text);
  if (address === undefined) throw new Error(text);
  return address;
}

export function prefix(text: string) {
  const parsed = parsePrefix(text);
  if (parsed === undefined) throw new Error(text);
  return parsed;
}

export const publicA = ip("203.0.113.10");
export const publicB = ip("203.0.113.11");

export const projection = {
  fabric: [prefix("10.77.0.0/24")],
  publicPrefixes: [prefix("203.0.113.0/24")],
  probeSource: ip("192.0.2.1"),
};

export const sourceLostMs = 60_000;

export type FakeClusterOptions = FakeNodesOptions;

interface PendingWrite {
  readonly apply: () => void;
  readonly done: (error?: StoreFault) => void;
}

export class FakeCluster extends FakeNodes {
  readonly published: Remap[] = [];
  readonly audits: string[] = [];
  readonly auditEntries: AuditEntry[] = [];
  readonly ownerships: string[] = [];
  /** If true, writes wait for {@link finishWrite} or {@link failWrite}. */
  slowStore = false;
  /** If true, barriers and counts wait for {@link answerTracker}. */
  slowTracker = false;
  /** If true, evaluations of remaps wait for {@link evaluate}. */
  slowEvaluation = false;
  /** How long the next leader waits for trackers. */
  trackersMs: number | undefined;
  /** Number of flows that the trackers report, if it differs from the number of open ones. */
  tracked: number | undefined;
  nowMs = 1_000_000;
  lost: string | undefined;
  reconciler!: Reconciler;
  cluster!: ClusterState;
  remaps!: RemapRequests;
  inventory!: InventoryRequests;
  readonly #writes: PendingWrite[] = [];
  readonly #inquiries: (() => void)[] = [];
  readonly #evaluations: (() => void)[] = [];
  #stored: { inventory: InventoryTables; remaps: Map<string, RemapRecord> } = {
    inventory: emptyInventory(),
    remaps: new Map(),
  };
  /** Leases in the store, by term. */
  readonly terms = new Map<bigint, KnownTerm>();
  accepted = 0n;
  heard = 0n;
  #term = 0n;
  #ids = 0;

  constructor(options: FakeClusterOptions = {}) {
    super(options);
    this.lead();
  }

  /** Starts a new leader, which reads the store. The previous leader has no further effect. */
  lead(): void {
    this.#writes.length = 0;
    this.#inquiries.length = 0;
    this.#evaluations.length = 0;
    this.reconciler?.stop();
    this.lost = undefined;
    this.#term = nextTerm(this.#term, this.heard);
    const name = `coordinator${this.#term}`;
    const lease = this.#term.toString(16).padStart(24, "0");
    const leadership = { term: this.#term, name, lease, history: new TermHistory(this.terms, this.accepted) };
    this.terms.set(this.#term, { leader: name, lease });
    const remaps = [...this.#stored.remaps.values()].map((record) => takeUp(record, true));
    this.cluster = new ClusterState(projection, leadership);
    Array.from(this.cluster.load(this.#stored.inventory, remaps));
    const dependencies = this.#dependencies(this.#term);
    const log = pino({ level: "silent" });
    const bounds = { preparingMs: 10_000, armingMs: 10_000, trackersMs: this.trackersMs, sourceLostMs };
    this.reconciler = new Reconciler(this.cluster, dependencies, bounds, log);
    const turns = new SerialQueue();
    this.remaps = new RemapRequests(this.cluster, this.reconciler, dependencies, turns);
    const parts = {
      ...dependencies,
      cluster: this.cluster,
      reconciler: this.reconciler,
      signal: new AbortController().signal,
    };
    const calls = new DriverCalls({ ...parts, drivers: new Map() });
    this.inventory = new InventoryRequests({ ...parts, turns, calls, nodes: new WatchedNodes(this.cluster) });
    for (const node of this.nodes) node.session = undefined;
  }

  /** Deletes everything in the store, as the next leader will notice. */
  emptyStore(): void {
    this.#stored = { inventory: emptyInventory(), remaps: new Map() };
    this.terms.clear();
    this.accepted = 0n;
    this.#term = 0n;
  }

  connect(node: FakeNode): void {
    const session: NodeSession = {
      send: (desired) => node.session === session && node.inbox.push(desired),
      end: () => {
        if (node.session === session) node.session = undefined;
      },
    };
    node.inbox.length = 0;
    node.outbox.length = 0;
    node.session = session;
    this.reconciler.connect(node.hello(), session);
    node.report();
  }

  disconnect(node: FakeNode): void {
    const { session } = node;
    node.session = undefined;
    if (session !== undefined) this.reconciler.disconnect(node.name, session);
  }

  /** Drops all packets from and to the node's host. */
  cutOff(node: FakeNode): void {
    this.disconnect(node);
    node.inbox.length = 0;
    node.answers = false;
    node.estranged = true;
  }

  connectAll(): void {
    for (const node of this.nodes) if (node.session === undefined) this.connect(node);
  }

  /** Delivers one status to the coordinator. */
  hear(node: FakeNode): boolean {
    const status = node.outbox.shift();
    if (status === undefined || node.session === undefined) return false;
    this.reconciler.report(node.name, node.session, status);
    return true;
  }

  /** Delivers one state to the node. */
  order(node: FakeNode): boolean {
    const desired = node.inbox.shift();
    if (desired === undefined) return false;
    node.apply(desired);
    return true;
  }

  finishWrite(): boolean {
    const write = this.#writes.shift();
    write?.apply();
    write?.done();
    return write !== undefined;
  }

  failWrite(): boolean {
    const write = this.#writes.shift();
    write?.done(new StoreFault("the store is unreachable"));
    return write !== undefined;
  }

  answerTracker(): boolean {
    const inquiry = this.#inquiries.shift();
    inquiry?.();
    return inquiry !== undefined;
  }

  evaluate(): boolean {
    const evaluation = this.#evaluations.shift();
    evaluation?.();
    return evaluation !== undefined;
  }

  async tick(ms: number): Promise<void> {
    this.nowMs += ms;
    this.#probe(BigInt(Math.ceil(ms / 1_000)));
    this.reconciler.observeAll();
    await this.flush();
  }

  /** Runs the promise callbacks that are due. */
  async flush(): Promise<void> {
    for (let i = 0; i < 20; i++) await Promise.resolve();
  }

  /** Delivers everything until nothing changes any more. The clock does not advance. */
  async settle(): Promise<void> {
    for (let round = 0; round < 2_000; round++) {
      await this.flush();
      this.prove();
      const moved = this.nodes.map((node) => this.order(node) || this.hear(node)).some(Boolean);
      const wrote = this.finishWrite();
      const answered = this.answerTracker();
      if (!this.evaluate() && !moved && !wrote && !answered) return;
    }
    throw new Error("the cluster does not settle");
  }

  /** Settles repeatedly and advances the clock by a second each time, until the condition holds. */
  async until(condition: () => boolean, seconds = 60): Promise<void> {
    for (let second = 0; second < seconds; second++) {
      await this.settle();
      if (condition()) return;
      await this.tick(1_000);
    }
    throw new Error(`the condition does not hold after ${seconds} s: ${JSON.stringify(this.report(), bigintText)}`);
  }

  /** Each agent probes the kernels behind its links. A host that is not cut off answers even without its agent. */
  #probe(probes: bigint): void {
    for (const agent of this.agents) {
      const followed = agent.agentState?.links.filter(({ ownerEnd }) => !ownerEnd) ?? [];
      for (const { id, peer } of followed) {
        const owner = this.node(peer);
        agent.probe(id, probes, owner.answers && owner.agentState?.links.some((link) => link.id === id) === true);
      }
    }
  }

  async addAddress(address: IpAddress, instance: string): Promise<void> {
    const added = this.inventory.addAddress({ address, instance }, "test");
    await this.settle();
    const answer = await added;
    if (!answer.ok) throw new Error(answer.error.message);
  }

  request(address: IpAddress, target: string, policy: Partial<RemapPolicy> = {}, key = `key-${++this.#ids}`) {
    return {
      address,
      target,
      policy: { ...defaultPolicy, lingerMs: 2_000, ...policy },
      requestedBy: "test",
      idempotencyKey: key,
    };
  }

  create(address: IpAddress, target: string, policy: Partial<RemapPolicy> = {}): Promise<Result<Remap>> {
    return this.remaps.create(this.request(address, target, policy));
  }

  async created(address: IpAddress, target: string, policy: Partial<RemapPolicy> = {}): Promise<Remap> {
    const creating = this.create(address, target, policy);
    for (let i = 0; i < 5; i++) {
      await this.flush();
      this.finishWrite();
    }
    const answer = await creating;
    if (!answer.ok) throw new Error(`${answer.error.code}: ${answer.error.message}`);
    return answer.value;
  }

  remap(id: string): Remap {
    const answer = this.remaps.get(id);
    if (!answer.ok) throw new Error(answer.error.message);
    return answer.value;
  }

  report(): readonly string[] {
    return this.remaps.list(undefined, false).map((remap) => {
      const waits = remap.waitingFor.map(({ node, what }) => `${node} ${what}`).join("; ");
      return `${remap.id} ${remap.source}→${remap.target} ${remap.phase} [${waits}] ${remap.error?.message ?? ""}`;
    });
  }

  /** Stores a record that a previous leader wrote. It arrives after the current leader has read the store. */
  land(record: RemapRecord): void {
    this.#stored.remaps.set(record.id, record);
  }

  stored(): ReadonlyMap<string, RemapRecord> {
    return this.#stored.remaps;
  }

  wanted(): Record<string, AgentState | GatewayState | undefined> {
    return Object.fromEntries(this.nodes.map((node) => [node.name, node.agentState ?? node.gatewayState]));
  }

  #dependencies(term: bigint): Dependencies {
    const current = () => term === this.#term;
    const note = ({ action, entry }: Audit): void => {
      this.audits.push(action);
      this.auditEntries.push({ action, ...entry });
    };
    const store = (apply: () => void, audit?: Audit) =>
      new Promise<void>((resolve, reject) => {
        const done = (error?: StoreFault) => (error === undefined ? resolve() : reject(error));
        if (!current()) return;
        const applyAndNote = (): void => {
          apply();
          if (audit !== undefined) note(audit);
        };
        this.#writes.push({ apply: applyAndNote, done });
        if (!this.slowStore) this.finishWrite();
      });
    const later = <T>(answer: () => T) =>
      new Promise<T>((resolve) => {
        if (!current()) return;
        this.#inquiries.push(() => resolve(answer()));
        if (!this.slowTracker) this.answerTracker();
      });
    return {
      driveFlip: () => Promise.reject(new Error("this cluster has no drivers")),
      store: {
        putRemap: (record, audit) => store(() => this.#putRemap(record), audit),
        putInventory: (entry: InventoryEntry, audit) => store(() => applyEntry(this.#stored.inventory, entry), audit),
        putAccepted: (accepted, audit) =>
          store(() => {
            this.accepted = accepted;
          }, audit),
      },
      tracker: {
        barrier: () => later(() => undefined),
        count: (address, owner) => later(() => this.tracked ?? this.node(owner).flowsOf(address)),
      },
      events: {
        owned: (address, instance) => later(() => void this.ownerships.push(`${address} ${instance}`)),
        remapChanged: (remap) => void this.published.push(remap),
        audit: note,
        takenOver: () => undefined,
      },
      clock: {
        ...systemClock,
        nowMs: () => this.nowMs,
        monotonicMs: () => this.nowMs,
        defer: (work) => (this.slowEvaluation ? void this.#evaluations.push(work) : work()),
      },
      newId: () => `r${++this.#ids}`,
      leads: () => this.lost === undefined,
      lost: (reason, heard) => {
        this.lost = reason;
        if (heard !== undefined && heard > this.heard) this.heard = heard;
      },
    };
  }

  #putRemap(record: RemapRecord): void {
    const before = this.#stored.remaps.get(record.id)?.step ?? 0;
    if (record.step !== before + 1) throw new Error(`${record.id}: step ${record.step} after ${before}`);
    this.#stored.remaps.set(record.id, record);
  }
}

export function bigintText(_key: string, value: unknown): unknown {
  return typeof value === "bigint" ? value.toString() : value;
}

/** Connects all nodes, and gives vm-a {@link publicA} with five open connections. */
export async function servingCluster(cluster = new FakeCluster({ instances: 3, gateways: 2 })): Promise<FakeCluster> {
  cluster.connectAll();
  await cluster.settle();
  await cluster.addAddress(publicA, "vm-a");
  cluster.node("vm-a").open(publicA, 5);
  await cluster.settle();
  return cluster;
}
