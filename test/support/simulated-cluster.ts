/**
 * Several real coordinators with a store in memory and fake nodes, in simulated time. Election, lease, takeover and remaps
 * are those of the product. The same seed gives the same run.
 */

import type { NodeListener, NodeStream } from "../../src/cluster/rpc/server/node-stream.ts";
import type { Coordinator } from "../../src/coordinator/coordinator.ts";
import type { TrackerQueries } from "../../src/coordinator/dependencies.ts";
import type { Restore } from "../../src/coordinator/store/stored.ts";
import { markRestored } from "../../src/coordinator/store/stored-restores.ts";
import type { Result } from "../../src/core/api/result.ts";
import { ReceiptBook } from "../../src/core/node/receipts.ts";
import { heartbeatMs } from "../../src/core/node/state.ts";
import { Random } from "../simulation/random.ts";
import type { FakeNode } from "./fake-node.ts";
import { FakeNodes, type FakeNodesOptions } from "./fake-nodes.ts";
import { MemoryKv } from "./memory-kv.ts";
import { SimulatedClock } from "./simulated-clock.ts";
import { SimulatedCoordinator, type SimulatedCoordinatorOptions } from "./simulated-coordinator.ts";

export interface SimulatedClusterOptions extends FakeNodesOptions {
  readonly coordinators?: number;
  readonly seed?: number;
  /** The secret of a cluster with an authority. */
  readonly sealKey?: string;
  readonly settings?: SimulatedCoordinatorOptions["settings"];
}

/** A state that a node has received. */
export interface Order {
  readonly atMs: number;
  readonly node: string;
  readonly from: string;
  readonly term: bigint;
}

interface Connection {
  readonly to: SimulatedCoordinator;
  readonly listener: NodeListener;
  /** What the coordinator has sent besides states. */
  readonly deliveries: (() => void)[];
}

/** Interval at which nodes connect, and exchange their messages. */
const exchangeMs = 10;

export class SimulatedCluster extends FakeNodes implements Disposable {
  readonly clock = new SimulatedClock();
  readonly store = new MemoryKv(this.clock);
  readonly coordinators: SimulatedCoordinator[] = [];
  readonly orders: Order[] = [];
  /** Names of nodes that reach no coordinator. They keep forwarding. */
  readonly cutOff = new Set<string>();
  /** If false, the trackers leave new calls unanswered. */
  hasTrackers = true;
  readonly #connections = new Map<FakeNode, Connection>();
  readonly #random: Random;
  readonly #sealKey: string | undefined;
  readonly #settings: SimulatedCoordinatorOptions["settings"];

  constructor(options: SimulatedClusterOptions = {}) {
    super(options);
    this.#random = new Random(options.seed ?? 1);
    this.#sealKey = options.sealKey;
    this.#settings = options.settings;
    for (const node of this.nodes) node.receipts = new ReceiptBook();
    for (let count = 0; count < (options.coordinators ?? 3); count++) this.start();
    this.clock.every(exchangeMs, () => {
      for (const node of this.nodes) this.#exchange(node);
      this.prove();
    });
    this.clock.every(heartbeatMs, () => {
      for (const node of this.nodes) if (node.watched.heartbeat) node.report();
    });
  }

  /** The coordinators that believe that they lead. */
  get leaders(): readonly SimulatedCoordinator[] {
    return this.coordinators.filter(({ leads }) => leads);
  }

  /** Starts one more coordinator. */
  start(): SimulatedCoordinator {
    const number = this.coordinators.length + 1;
    const answer = <T>(value: T): Promise<T> => (this.hasTrackers ? Promise.resolve(value) : new Promise(() => {}));
    const tracker: TrackerQueries = {
      barrier: () => answer(undefined),
      count: async (address, owner) => answer(this.node(owner).flowsOf(address)),
    };
    const { store, clock } = this;
    const random = this.#random.fork(number);
    const started = new SimulatedCoordinator({
      name: `c${number}`,
      store,
      tracker,
      clock: clock.fork(),
      random,
      sealKey: this.#sealKey,
      settings: this.#settings ?? {},
    });
    this.coordinators.push(started);
    return started;
  }

  /** Waits for a leader from which all nodes have a state. */
  leader(): Promise<SimulatedCoordinator> {
    return this.clock.until("a leader with all nodes", () =>
      this.leaders.find(({ coordinator }) =>
        this.nodes.every(({ name, held }) => this.cutOff.has(name) || held?.term === coordinator.leader?.term),
      ),
    );
  }

  /** Makes a request of the leader. Throws if it is refused. */
  async ask<T>(request: (leader: Coordinator) => Promise<Result<T>>): Promise<T> {
    const { coordinator } = await this.leader();
    const answer = await this.clock.finish("the leader's answer", request(coordinator));
    if (!answer.ok) throw new Error(`${answer.error.code}: ${answer.error.message}`);
    return answer.value;
  }

  /** Crashes all coordinators, sets the store back to this revision, and starts a new coordinator. */
  async cutPower(revision: number, restore?: Restore): Promise<SimulatedCoordinator> {
    for (const coordinator of this.coordinators) coordinator.crash();
    // Requests that are under way must not arrive afterwards.
    await this.clock.advance(exchangeMs);
    this.store.returnTo(revision);
    if (restore !== undefined)
      await this.clock.finish("the restore", markRestored(this.store.connect(), restore, new AbortController().signal));
    return this.start();
  }

  [Symbol.dispose](): void {
    for (const coordinator of this.coordinators) coordinator.crash();
    this.clock[Symbol.dispose]();
  }

  #exchange(node: FakeNode): void {
    const connection = this.#connections.get(node);
    if (this.cutOff.has(node.name)) node.session = undefined;
    if (connection === undefined || connection.to.hasCrashed || node.session === undefined) {
      if (connection?.to.hasCrashed === false) connection.listener.closed();
      this.#connect(node);
      return;
    }
    for (const status of node.outbox.splice(0)) connection.listener.status(status);
    for (const deliver of connection.deliveries.splice(0)) deliver();
    for (const desired of node.inbox.splice(0)) {
      const { term } = desired.fence;
      this.orders.push({ atMs: this.clock.monotonicMs(), node: node.name, from: connection.to.name, term });
      node.apply(desired);
    }
  }

  /** Tries any coordinator. Messages that were under way are lost. */
  #connect(node: FakeNode): void {
    this.#connections.delete(node);
    node.session = undefined;
    node.inbox.length = 0;
    node.outbox.length = 0;
    const to = this.coordinators[this.#random.below(this.coordinators.length)];
    if (to === undefined || to.hasCrashed || this.cutOff.has(node.name)) return;
    const deliveries: (() => void)[] = [];
    const stream: NodeStream = {
      welcome: () => node.report(),
      send: (desired) => node.session === stream && node.inbox.push(desired),
      pace: () => undefined,
      watch: (order) => deliveries.push(() => Object.assign(node, { watched: order }).report()),
      sendReceipts({ addresses, read, watermark, reset }) {
        const receipts = Array.from(addresses, (address) => ({ address, data: read(address) }));
        deliveries.push(() => node.receipts?.add({ receipts, watermark, reset, more: false }));
      },
      askReceipts: (onPart) => deliveries.push(() => [...(node.receipts?.parts() ?? [])].map(onPart)),
      end() {
        if (node.session === stream) node.session = undefined;
      },
    };
    const greeting = to.coordinator.greet(node.hello(), stream);
    if (greeting.kind === "refused") return;
    node.session = stream;
    this.#connections.set(node, { to, listener: greeting.listener, deliveries });
  }
}
