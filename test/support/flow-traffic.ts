/** Publishes flow events like a busy instance. A Map holds the flows that the trackers must know at the end. */
import { randomBytes } from "node:crypto";
import type { Bus } from "../../src/cluster/bus/bus.ts";
import { FlowPublisher } from "../../src/cluster/bus/flow-publisher.ts";
import type { TrackerClient } from "../../src/cluster/rpc/client/tracker-client.ts";
import type { IpAddress } from "../../src/core/flow/address.ts";
import { type Flow, type FlowKey, flowKeyText } from "../../src/core/flow/flow.ts";
import { defaultFlushLimits } from "../../src/core/flow/flush-window.ts";
import type { Layout } from "../../src/core/flow/layout.ts";
import { Layouts } from "../../src/core/flow/layouts.ts";
import type { ShardPosition } from "../../src/core/node/state.ts";
import { sleep, waitFor } from "../../src/runtime/retry.ts";
import { flowOf, keyOf } from "./flows.ts";

const tickMs = 10;
const completeWithinMs = 20_000;

export interface TrafficOptions {
  readonly bus: Bus;
  readonly addresses: readonly [IpAddress, ...IpAddress[]];
  readonly shards: number;
  readonly instance: string;
  readonly eventsPerSecond: number;
}

/** Expected flows, and the position in the event stream from which on they must be known. */
export interface Oracle {
  readonly flows: ReadonlyMap<string, Flow>;
  /** Returns positions in the stream that follow everything published so far. */
  barrier(signal: AbortSignal): Promise<ShardPosition[]>;
}

/** Combines several instances, whose flows must be different. */
export function together(instances: readonly Oracle[]): Oracle {
  return {
    get flows() {
      return new Map(instances.flatMap(({ flows }) => [...flows]));
    },
    barrier: async (signal) => (await Promise.all(instances.map((it) => it.barrier(signal)))).flat(),
  };
}

/** An instance whose flows open, change and end continuously. */
export class Traffic implements Oracle, AsyncDisposable {
  readonly flows = new Map<string, Flow>();
  /** Flows that are open and never end. */
  readonly lasting: FlowKey[] = [];
  /** Flows that have ended and never return. */
  readonly ended: FlowKey[] = [];
  events = 0;
  /** If true, requests for snapshots are ignored until {@link hear} is called. */
  isDeaf = false;
  readonly #unheard = new Set<number>();
  readonly #options: TrafficOptions;
  readonly #layouts: Layouts;
  readonly #publisher: FlowPublisher;
  #next = 0;

  constructor(options: TrafficOptions) {
    this.#options = options;
    this.#layouts = new Layouts(options.shards);
    this.#publisher = new FlowPublisher({
      bus: options.bus,
      instance: options.instance,
      shards: options.shards,
      layouts: this.#layouts,
      boot: randomBytes(16),
      flush: { ...defaultFlushLimits, windowMinMs: 10 },
      onSnapshotNeeded: (shard) => {
        if (this.isDeaf) this.#unheard.add(shard);
        else this.#snapshot(shard);
      },
      onError: () => undefined,
    });
  }

  async run(stop: AbortSignal): Promise<void> {
    // Follows the clock, so that a busy machine causes bursts and not fewer events.
    const beganMs = performance.now();
    const before = this.events;
    while (!stop.aborted) {
      const due = ((performance.now() - beganMs) / 1_000) * this.#options.eventsPerSecond;
      while (this.events - before < due) this.#event();
      await sleep(tickMs, stop).catch(() => undefined);
    }
  }

  get instance(): string {
    return this.#options.instance;
  }

  /** Answers requests for snapshots again, including those that were ignored. */
  hear(): void {
    this.isDeaf = false;
    for (const shard of this.#unheard) this.#snapshot(shard);
    this.#unheard.clear();
  }

  /** Changes the layout of an address like an agent. Returns the positions at which all of its flows are published. */
  async lay(address: IpAddress, layout: Layout, signal: AbortSignal): Promise<ShardPosition[]> {
    if (layout.before === undefined) {
      this.#layouts.take(address, layout);
      return [];
    }
    await this.#publisher.adopt(address, layout, signal);
    const flows = { [Symbol.iterator]: () => this.flows.values() };
    return await this.#publisher.snapshot(address, flows, signal);
  }

  async barrier(signal: AbortSignal): Promise<ShardPosition[]> {
    const { addresses } = this.#options;
    return (await Promise.all(addresses.map((address) => this.#publisher.barrier("mark", address, signal)))).flat();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#publisher.close();
  }

  #snapshot(shard: number): void {
    // A snapshot that fails is requested again.
    void this.#publisher.snapshotShard(shard, this.flows.values()).catch(() => undefined);
  }

  /** Publishes the next event. Each flow opens and is established, and two of three end. */
  #event(): void {
    const { addresses, instance } = this.#options;
    const number = Math.trunc(this.#next / 3);
    const address = addresses[number % addresses.length] ?? addresses[0];
    const key = { ...keyOf(number % 60_000, address), port: 1 + Math.trunc(number / 60_000) };
    const stage = this.#next++ % 3;
    this.events++;
    if (stage === 2 && number % 3 !== 0) {
      const flow = this.flows.get(flowKeyText(key));
      if (flow === undefined) throw new Error("the flow was not opened");
      this.flows.delete(flowKeyText(key));
      this.ended.push(key);
      this.#publisher.change({ ...flow, state: "closed" });
      return;
    }
    const flow = flowOf(0, instance, stage === 0 ? "half-open" : "open", { key });
    this.flows.set(flowKeyText(key), flow);
    if (stage === 1 && number % 3 === 0) this.lasting.push(key);
    this.#publisher.change(flow);
  }
}

/** Returns the differences between the expected flows and the trackers' answers. */
export async function compareWithTrackers(
  oracle: Oracle,
  addresses: readonly IpAddress[],
  client: TrackerClient,
  signal: AbortSignal,
): Promise<string[]> {
  const atLeast = await oracle.barrier(signal);
  const outcome = await client.barrier(atLeast, { deadlineMs: 30_000, signal });
  if (!outcome.reached) return [`shards ${outcome.behind.join(", ")} have not reached the barrier`];
  const known = new Map<string, Flow>();
  for (const address of addresses)
    for await (const page of client.list({ address, atLeast }, { signal, deadlineMs: 20_000 }))
      for (const flow of page) known.set(flowKeyText(flow.key), flow);
  const wrong: string[] = [];
  const { flows } = oracle;
  for (const [text, flow] of flows) {
    const found = known.get(text);
    if (found === undefined) wrong.push(`lost: ${text}`);
    else if (found.owner !== flow.owner) wrong.push(`owner ${found.owner} instead of ${flow.owner}: ${text}`);
    else if (found.state !== flow.state) wrong.push(`state ${found.state} instead of ${flow.state}: ${text}`);
  }
  for (const text of known.keys()) if (!flows.has(text)) wrong.push(`unexpected: ${text}`);
  // Shards without any events may still be catching up with the stream.
  const count = () => client.count({ atLeast }, { signal, deadlineMs: completeWithinMs });
  const what = "the shards to be complete";
  await waitFor(async () => (await count()).complete, { signal, timeoutMs: completeWithinMs, what });
  const { counts } = await count();
  const counted = counts.reduce((sum, each) => sum + each.flows, 0);
  if (counted !== flows.size) wrong.push(`${counted} flows are counted instead of ${flows.size}`);
  return wrong;
}
