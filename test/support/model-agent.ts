/** The agent's flow observer and connection log on a model kernel, in simulated time. */

import { pino } from "pino";
import { ConnectionLog } from "../../src/agent/connections/connection-log.ts";
import { DatagramCounts } from "../../src/agent/connections/datagram-counts.ts";
import { TrafficCounts } from "../../src/agent/connections/traffic-counts.ts";
import { FloatingFlows } from "../../src/agent/floating/flows.ts";
import { FlowObserver } from "../../src/agent/flows/flow-observer.ts";
import { type ConnectionEvent, connectionBatch } from "../../src/core/api/connection-events.ts";
import { ClockHistory } from "../../src/core/connections/clock-history.ts";
import { EventQueue } from "../../src/core/connections/event-queue.ts";
import type { IpAddress } from "../../src/core/flow/address.ts";
import { Layouts } from "../../src/core/flow/layouts.ts";
import { withoutSuperseded } from "../../src/core/flow/superseded.ts";
import { agentState, ip, plain } from "../unit/host/dataplane/agent-states.ts";
import { ModelKernel } from "./model-kernel.ts";
import { SimulatedClock } from "./simulated-clock.ts";

export type AddressKind = "mapped" | "floating";

const own = ip("10.77.0.11");
const readingMs = 250;
/** As at rest. */
const tickMs = 2_000;

export class ModelAgent {
  readonly clock = new SimulatedClock();
  readonly kernel = new ModelKernel(own, this.clock);
  readonly events: ConnectionEvent[] = [];
  readonly observer: FlowObserver;
  readonly log: ConnectionLog;
  readonly address: IpAddress;
  readonly #kind: AddressKind;
  readonly #queue = new EventQueue("vm-a", 2 ** 26);
  readonly #traffic = new TrafficCounts((records) =>
    records.flatMap(({ original }) => this.kernel.entry(original) ?? []),
  );

  constructor(kind: AddressKind) {
    const { clock, kernel } = this;
    this.#kind = kind;
    this.address = kind === "mapped" ? plain.address : own;
    this.#traffic.isCounted = true;
    const steadyMs = (): number => clock.monotonicMs();
    const datagrams = new DatagramCounts(() => undefined, steadyMs);
    const log = new ConnectionLog({
      datagrams,
      directions: { of: () => "in" },
      clockHistory: new ClockHistory({ wallMs: () => clock.nowMs(), steadyMs }),
      instance: "vm-a",
      queue: this.#queue,
      traffic: this.#traffic,
      clock,
      onEvent() {},
    });
    log.mode = "on";
    this.log = log;
    const none = async () => [];
    const sets = { *udpFlows() {}, holds: () => true, keysIn: () => undefined, addressesIn: () => undefined };
    this.observer = new FlowObserver({
      ...{ instance: "vm-a", shards: 1, layouts: new Layouts(1), listings: kernel, lookups: kernel, clock },
      listed: new FloatingFlows(() => (kind === "floating" ? [{ address: own, peers: [] }] : []), kernel, sets),
      sink: {
        async adopt() {},
        snapshot: none,
        snapshotShard: none,
        barrier: none,
        change() {},
        forwards() {},
        speakFor() {},
      },
      connections: {
        ...{ log, datagrams, hasEvents: true, watch() {}, miss() {} },
        traffic: this.#traffic,
        readEvents: () => this.#read(),
      },
      log: pino({ enabled: false }),
    });
  }

  start(): void {
    const { clock, kernel, observer } = this;
    kernel.isSubscribed = true;
    observer.watch(agentState(this.#kind === "mapped" ? [{ ...plain, private: own }] : [], []));
    clock.every(readingMs, () => void this.#read().then(() => this.#send()));
    clock.every(tickMs, () => observer.tick());
    clock.every(1_000, () => void observer.pollListed());
  }

  /** The clients' ports of the flows in the table. */
  get ports(): number[] {
    return Array.from(this.observer.flowsOf(this.address), ({ key }) => key.peerPort);
  }

  async #read(): Promise<void> {
    const { records, brief } = withoutSuperseded(this.kernel.takeEvents(), this.observer.outlasts);
    this.observer.onConnections(records, brief);
  }

  async #send(): Promise<void> {
    await this.#traffic.finish(() => this.#read());
    for (const { text } of this.#queue.seal()) {
      this.events.push(...connectionBatch.parse(JSON.parse(text)).events);
      this.#queue.removeOldest();
    }
  }
}
