/**
 * The process of an agent or a gateway. The product decides about its fence, its receipts and its choice of a
 * coordinator. Its kernel and its reports are those of {@link FakeNode}.
 */

import {
  type ConnectionEnd,
  EndpointChoice,
  type EndpointTry,
} from "../../../src/cluster/rpc/client/endpoint-choice.ts";
import type { DesiredState } from "../../../src/cluster/rpc/codec/node-codec.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { ReceiptBook } from "../../../src/core/node/receipts.ts";
import { heartbeatMs, noWatch, type WatchOrder } from "../../../src/core/node/state.ts";
import type { NodeKind } from "../../../src/core/node/status.ts";
import { FakeNode, movesFlows } from "../../support/fake-node.ts";
import type { SimulatedClock } from "../../support/simulated-clock.ts";
import { Stream } from "./stream.ts";
import type { Surroundings } from "./surroundings.ts";

/** Mean time in which a node applies a state. */
const applyMs = 4;

export class SimulatedNode extends FakeNode {
  clock!: SimulatedClock;
  stream: Stream | undefined;
  isRunning = false;
  hasPower = true;
  /** The states that it has applied, oldest first. */
  readonly applied: DesiredState[] = [];
  readonly #world: Surroundings;
  #choice!: EndpointChoice;
  #waiting: DesiredState | undefined;
  #isReportDue = false;
  #heartbeat: Disposable | undefined;

  constructor(world: Surroundings, name: string, kind: NodeKind, number: number) {
    super(name, kind, number);
    this.#world = world;
    this.receipts = new ReceiptBook();
  }

  /** Its kernel answers packets, whether its process runs or not. */
  get isReachable(): boolean {
    return this.hasPower && !this.#world.network.isIsolated(this.name);
  }

  trackedFlowsOf(address: IpAddress): number {
    return this.flowsOf(address);
  }

  start(): void {
    const { clock, layout, random } = this.#world;
    if (this.isRunning) return;
    [this.isRunning, this.hasPower] = [true, true];
    this.clock = clock.fork();
    this.#choice = new EndpointChoice(
      layout.coordinators.map((name) => `${name}:1`),
      random.next,
    );
    this.restart();
    this.#connect(this.#choice.first());
  }

  /** Ends the process. The kernel keeps its rules and its connections. */
  kill(): void {
    this.stream?.reset();
    this.#end();
  }

  /** Ends the process and all connections. The last state stays on the disk. */
  cutPower(): void {
    this.stream?.abandon();
    this.#end();
    this.hasPower = false;
    this.powerCycle();
  }

  reconnect(end: ConnectionEnd, withinMs: number): void {
    this.stream = undefined;
    this.session = undefined;
    this.#connect(this.#choice.after(end, withinMs));
  }

  /** While a state is being applied, newer ones replace each other. */
  receive(desired: DesiredState): void {
    const isApplying = this.#waiting !== undefined;
    this.#waiting = desired;
    if (isApplying) return;
    this.clock.after(this.#world.random.exponential(applyMs), () => {
      const newest = this.#waiting;
      this.#waiting = undefined;
      if (newest !== undefined) this.apply(newest);
    });
  }

  override apply(desired: DesiredState): void {
    const [refusals, before] = [this.refused.length, this.applied.at(-1)];
    const wasRetiring = this.gatewayState?.accepts.filter(({ retiring }) => retiring).length ?? 0;
    super.apply(desired);
    if (this.refused.length > refusals) return;
    this.applied.push(desired);
    this.#retire(wasRetiring);
    this.#carryOutCuts();
    this.#world.tell({ kind: "applied", node: this, desired, before });
  }

  watch(order: WatchOrder): void {
    this.watched = order;
    this.#heartbeat?.[Symbol.dispose]();
    this.#heartbeat = order.heartbeat ? this.clock.every(heartbeatMs, () => this.report()) : undefined;
    this.report();
  }

  /** Of several reports at one moment, the node sends only the last. */
  override report(): void {
    if (this.#isReportDue || this.stream === undefined) return;
    this.#isReportDue = true;
    this.clock.defer(() => {
      this.#isReportDue = false;
      this.#sendEchoRequests();
      this.stream?.report(this.status());
    });
  }

  #connect({ endpoint, waitMs }: EndpointTry): void {
    this.clock.after(waitMs, () => {
      if (this.#world.revoked.has(this.name)) return;
      const to = this.#world.coordinators.get(endpoint.replace(":1", ""));
      if (to === undefined) throw new Error(`${this.name} was told the unknown endpoint ${endpoint}`);
      this.stream = new Stream(this.#world, this, to);
      this.session = { send: (desired) => this.receive(desired), end: () => this.stream?.reset() };
      this.report();
    });
  }

  #end(): void {
    this.clock[Symbol.dispose]();
    this.stream = undefined;
    this.session = undefined;
    this.#waiting = undefined;
    this.watched = noWatch;
    [this.isRunning, this.#isReportDue] = [false, false];
  }

  #sendEchoRequests(): void {
    for (const host of this.watched.hosts) {
      const watched = this.#world.agentWith(host);
      if (this.isReachable && watched?.isReachable === true) this.silentHosts.delete(host);
      else {
        this.silentHosts.add(host);
        if (watched !== undefined) this.#world.ledger.suspects.add(watched.name);
      }
    }
  }

  #retire(wasRetiring: number): void {
    const { clock, layout } = this.#world;
    const retiring = this.gatewayState?.accepts.filter((accept) => accept.retiring).length ?? 0;
    if (retiring <= wasRetiring || layout.retireMs === 0) return;
    this.retires = false;
    clock.after(layout.retireMs, () => {
      this.retires = true;
      this.report();
    });
  }

  /** A cut without a selection resets all connections by the end of its time. No connection matches a selection. */
  #carryOutCuts(): void {
    const addresses = this.agentState?.addresses ?? [];
    const ids = addresses.flatMap(({ cuts = [] }) => cuts.map(({ id }) => id));
    this.cutsDone = this.cutsDone.filter((id) => ids.includes(id));
    for (const entry of addresses)
      for (const { id, overMs, client, ports, done } of entry.cuts ?? []) {
        if (done) continue;
        this.#world.clock.after(overMs, () => {
          if (this.agentState?.addresses.includes(entry) !== true) return;
          if (client === undefined && ports === undefined && movesFlows(entry)) this.flows.set(entry.address, 0);
          this.cutsDone = [...new Set([...this.cutsDone, id])];
          this.report();
        });
      }
  }
}
