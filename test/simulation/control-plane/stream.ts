/** One stream between a node and a coordinator, in place of gRPC. Each end notices the end of the stream by itself. */

import type { ConnectionEnd } from "../../../src/cluster/rpc/client/endpoint-choice.ts";
import type { DesiredState } from "../../../src/cluster/rpc/codec/node-codec.ts";
import { keepaliveTimeMs, keepaliveTimeoutMs } from "../../../src/cluster/rpc/limits.ts";
import type { NodeListener, NodePace, NodeStream } from "../../../src/cluster/rpc/server/node-stream.ts";
import type { DetailedError } from "../../../src/core/api/error.ts";
import type { WatchOrder } from "../../../src/core/node/state.ts";
import type { NodeStatus } from "../../../src/core/node/status.ts";
import type { Clock } from "../../../src/runtime/clock.ts";
import type { FakeNode } from "../../support/fake-node.ts";
import type { SimulatedCoordinator } from "../../support/simulated-coordinator.ts";
import { Pipe } from "./network.ts";
import type { Surroundings } from "./surroundings.ts";

const connectTimeoutMs = 3_000;
const keepaliveMs = keepaliveTimeMs + keepaliveTimeoutMs;

interface NodeProcess extends FakeNode {
  readonly clock: Clock;
  receive(desired: DesiredState): void;
  watch(order: WatchOrder): void;
  reconnect(end: ConnectionEnd, withinMs: number): void;
}

export class Stream {
  readonly to: SimulatedCoordinator;
  readonly #world: Surroundings;
  readonly #node: NodeProcess;
  /** The clock of the node's process. */
  readonly #clock: Clock;
  readonly #up: Pipe;
  readonly #down: Pipe;
  #listener: NodeListener | undefined;
  #pace: NodePace = { heardWithinMs: connectTimeoutMs, reconnectWithinMs: 0 };
  #heardMs: number;
  #isGreeted = false;
  #isServed = false;
  #isBroken = false;
  #isOpenAtNode = true;
  #isOpenAtCoordinator = true;

  constructor(world: Surroundings, node: NodeProcess, to: SimulatedCoordinator) {
    this.to = to;
    this.#world = world;
    this.#node = node;
    this.#clock = node.clock;
    this.#up = new Pipe(world.network, node.name, to.name, to.clock);
    this.#down = new Pipe(world.network, to.name, node.name, node.clock);
    this.#heardMs = node.clock.monotonicMs();
    const hello = node.hello();
    this.#toCoordinator(() => {
      this.#isGreeted = true;
      this.#pace = { heardWithinMs: keepaliveMs, reconnectWithinMs: 0 };
      const greeting = to.coordinator.greet(hello, this.#coordinatorEnd);
      if (greeting.kind === "refused") this.#refuse(greeting.error);
      else this.#listener = greeting.listener;
    });
    this.#watchSilence();
    if (to.hasCrashed) this.reset();
  }

  report(status: NodeStatus): void {
    const deliver = (): void => this.#listener?.status(status);
    this.#toCoordinator(deliver);
    if (this.#repeats()) this.#toCoordinator(deliver);
  }

  /** Loses the messages that are under way, and tells both ends. */
  reset(): void {
    const { network } = this.#world;
    this.#break();
    network.carry(this.to.name, this.#node.name, this.#clock, () => this.#endAtNode(this.#lost()));
    this.#tellCoordinator();
  }

  /** The node's host has lost its power, so the coordinator notices the end only by its keepalive. */
  abandon(): void {
    this.#break();
    this.to.clock.after(keepaliveMs, () => this.#endAtCoordinator());
  }

  readonly #coordinatorEnd: NodeStream = {
    welcome: () => undefined,
    send: (desired) => this.#order(desired),
    pace: (pace) =>
      this.#toNode(() => {
        const isFirst = this.#pace.reconnectWithinMs === 0;
        this.#pace = pace;
        if (isFirst) this.#watchSilence();
      }),
    watch: (order) => this.#toNode(() => this.#node.watch(order)),
    sendReceipts: ({ addresses, read, watermark, reset }) => {
      const receipts = Array.from(addresses, (address) => ({ address, data: read(address) }));
      this.#toNode(() => this.#node.receipts?.add({ receipts, watermark, reset, more: false }));
    },
    askReceipts: (onPart) =>
      this.#toNode(() => {
        for (const part of this.#node.receipts?.parts() ?? []) this.#toCoordinator(() => onPart(part));
      }),
    end: (error) => this.#refuse(error),
  };

  #order(desired: DesiredState): void {
    if (!this.#isOpenAtCoordinator) return;
    this.#world.tell({ kind: "order", from: this.to, node: this.#node, desired });
    const deliver = (): void => this.#node.receive(desired);
    this.#toNode(deliver);
    if (this.#repeats()) this.#toNode(deliver);
  }

  #refuse({ code, details }: DetailedError): void {
    if (!this.#isOpenAtCoordinator) return;
    if (!this.#isBroken)
      this.#down.send(() =>
        this.#endAtNode(code === "NOT_LEADER" ? { kind: "not-leader", leader: details?.leader } : this.#lost()),
      );
    this.#endAtCoordinator();
  }

  #repeats(): boolean {
    return this.#world.network.affects("repetition", this.#node.name, this.to.name);
  }

  #toCoordinator(deliver: () => void): void {
    if (!this.#isBroken) this.#up.send(() => this.#isOpenAtCoordinator && deliver());
  }

  #toNode(deliver: () => void): void {
    if (this.#isBroken || !this.#isOpenAtCoordinator) return;
    this.#down.send(() => {
      if (!this.#isOpenAtNode) return;
      this.#isServed = true;
      this.#heardMs = this.#clock.monotonicMs();
      deliver();
    });
  }

  #watchSilence(): void {
    if (!this.#isOpenAtNode) return;
    const pace = this.#pace;
    const leftMs = this.#heardMs + pace.heardWithinMs - this.#clock.monotonicMs();
    if (leftMs > 0) {
      this.#clock.after(leftMs, () => this.#watchSilence());
      return;
    }
    // A connection that was never made brings no hello.
    if (this.#isGreeted) this.#up.send(() => this.#endAtCoordinator());
    else this.#break();
    this.#endAtNode({ kind: this.#isGreeted ? "silent" : "timeout" });
  }

  #break(): void {
    this.#isBroken = true;
    this.#up.clear();
    this.#down.clear();
  }

  #tellCoordinator(): void {
    this.#world.network.carry(this.#node.name, this.to.name, this.to.clock, () => this.#endAtCoordinator());
  }

  #lost(): ConnectionEnd {
    return { kind: "lost", served: this.#isServed };
  }

  #endAtNode(end: ConnectionEnd): void {
    if (!this.#isOpenAtNode) return;
    this.#isOpenAtNode = false;
    this.#node.reconnect(end, this.#pace.reconnectWithinMs);
  }

  #endAtCoordinator(): void {
    if (!this.#isOpenAtCoordinator) return;
    this.#isOpenAtCoordinator = false;
    this.#listener?.closed();
  }
}
