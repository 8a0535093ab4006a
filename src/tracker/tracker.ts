/**
 * One tracker: its copies of shards, on one database and one bus. It follows the newest epoch; shard-copy.ts implements
 * the life cycle of each copy.
 */
import type { Bus } from "../cluster/bus/bus.ts";
import { changedLayouts } from "../core/flow/layout.ts";
import { type Assignment, holdersOf, shardsOf, type TrackerMember } from "../core/placement/assignment.ts";
import type { Peers } from "../core/placement/peers.ts";
import type { ReplicaPhase } from "../core/placement/replica-phase.ts";
import type { Clock } from "../runtime/clock.ts";
import type { Logger } from "../runtime/log.ts";
import { Permits } from "../runtime/permits.ts";
import { nextPulse } from "../runtime/pulse.ts";
import { isAbort } from "../runtime/retry.ts";
import type { ChangeLog } from "./change-log.ts";
import type { FlowStore } from "./flow-store.ts";
import type { AppliedBatch, ShardReplica } from "./replica.ts";
import { type Epochs, ShardCopy, type ShardCopyStatus } from "./shard-copy.ts";

export interface TrackerOptions {
  readonly name: string;
  /** Address that other members connect to. */
  readonly endpoint: string;
  /** Number of shards of the cluster. It never changes. */
  readonly shards: number;
  readonly bus: Bus;
  readonly store: FlowStore;
  readonly peers: Peers;
  readonly clock: Clock;
  readonly log: Logger;
  readonly rebuildSettleMs: number;
  readonly onBatch: (batch: AppliedBatch) => void;
  readonly onPhase?: (shard: number, phase: ReplicaPhase) => void;
  /** The disk completes no writes. A tracker without new messages would not notice that by itself. */
  readonly isDiskStalled?: () => boolean;
}

/** Which tracker callers should ask instead. */
export interface Elsewhere {
  /** The newest epoch that this tracker knows; undefined if it knows none. */
  readonly epoch: bigint | undefined;
  /** Undefined: no tracker is known to answer. */
  readonly tracker: TrackerMember | undefined;
}

/** Shards that one tracker copies from others at a time. The limit leaves both trackers time for their other work. */
export const handoffsMax = 2;
const substituteCheckMs = 2_000;

export class Tracker {
  readonly #options: TrackerOptions;
  readonly #handoffs = new Permits(handoffsMax);
  readonly #hosted = new Map<number, ShardCopy>();
  #epochs: Epochs | undefined;
  #transferSteps = 0n;
  #running:
    | { readonly stop: AbortSignal; readonly fail: (error: unknown) => void; readonly tasks: Set<Promise<void>> }
    | undefined;

  constructor(options: TrackerOptions) {
    this.#options = options;
  }

  get name(): string {
    return this.#options.name;
  }

  get endpoint(): string {
    return this.#options.endpoint;
  }

  get shards(): number {
    return this.#options.shards;
  }

  /** Grows while this tracker receives shards, so that coordinators can tell a long transfer from one that hangs. */
  get transferSteps(): bigint {
    return this.#transferSteps;
  }

  /** The newest assignment that this tracker knows. */
  get assignment(): Assignment | undefined {
    return this.#epochs?.current;
  }

  /**
   * Switches to an epoch, unless it is older than the current one. `earlier` lists previous epochs, newest first,
   * because a former holder of a shard may still have a copy.
   */
  adopt(current: Assignment, earlier: readonly Assignment[] = []): void {
    if (this.#epochs !== undefined && current.epoch < this.#epochs.current.epoch) return;
    const changed = changedLayouts(this.#epochs?.current.layouts, current.layouts);
    this.#epochs = { current, earlier };
    if (changed.size > 0) for (const { replica } of this.#hosted.values()) replica.layoutsChanged(changed);
    const named = new Set(shardsOf(current, this.name));
    for (const [shard, hosted] of [...this.#hosted]) hosted.handle(named.has(shard) ? "named" : "unnamed");
    for (const shard of named) if (!this.#hosted.has(shard)) this.#host(shard);
    for (const hosted of this.#hosted.values()) this.#begin(hosted);
  }

  /** Undefined: this tracker does not answer for the shard. */
  replica(shard: number): ShardReplica | undefined {
    const hosted = this.#hosted.get(shard);
    return this.#epochs !== undefined && hosted?.answers ? hosted.replica : undefined;
  }

  /** The change log of a shard that this tracker answers for. */
  changesOf(shard: number): ChangeLog {
    const hosted = this.#hosted.get(shard);
    if (hosted === undefined) throw new RangeError(`shard ${shard} is not held here`);
    return hosted.changes;
  }

  /**
   * False: a flow that is not found here may be known to another tracker, or be reported by a message that is not
   * applied yet.
   */
  isUpToDate(shard: number): boolean {
    return this.#hosted.get(shard)?.isUpToDate ?? false;
  }

  /** The copies of all shards that this tracker answers for, sorted by shard. */
  replicas(): ShardReplica[] {
    return [...this.#hosted.keys()].sort((a, b) => a - b).flatMap((shard) => this.replica(shard) ?? []);
  }

  /** The tracker to ask about a shard for which this one does not answer. */
  elsewhere(shard: number): Elsewhere {
    if (this.#epochs === undefined) return { epoch: undefined, tracker: undefined };
    const { current } = this.#epochs;
    const copySource = this.#hosted.get(shard)?.copySource;
    const tracker = copySource ?? holdersOf(current, shard).find(({ name }) => name !== this.name);
    return { epoch: current.epoch, tracker };
  }

  /** Status of all copies, sorted by shard. On a stalled disk none counts as caught up, so the coordinators move them away. */
  status(): ShardCopyStatus[] {
    const copies = [...this.#hosted.values()].map((hosted) => hosted.status()).sort((a, b) => a.shard - b.shard);
    return this.#options.isDiskStalled?.() === true ? copies.map((copy) => ({ ...copy, lag: undefined })) : copies;
  }

  /** Loads all stored shards, so that they can be queried. Throws if the database fails. */
  async load(): Promise<void> {
    for (const shard of await this.#options.store.shards()) if (!this.#hosted.has(shard)) this.#host(shard);
    for (const hosted of [...this.#hosted.values()]) await hosted.load();
    if (this.#epochs !== undefined) this.adopt(this.#epochs.current, this.#epochs.earlier);
  }

  /** Follows all shards until the signal aborts. If the database fails, stops all copies and throws. */
  async run(signal: AbortSignal): Promise<void> {
    const failed = new AbortController();
    const stop = AbortSignal.any([signal, failed.signal]);
    const tasks = new Set<Promise<void>>();
    const { promise: stopped, resolve } = Promise.withResolvers<void>();
    stop.addEventListener("abort", () => resolve(), { once: true });
    this.#running = { stop, fail: (error) => failed.abort(error), tasks };
    try {
      for (const hosted of this.#hosted.values()) this.#begin(hosted);
      if (!stop.aborted) await stopped;
    } finally {
      this.#running = undefined;
    }
    await Promise.all(tasks);
    if (failed.signal.aborted) throw failed.signal.reason;
  }

  /** Finds substitutes for the copies that make no progress, until the signal aborts. It also works while the database does not. */
  async keepSubstitutes(signal: AbortSignal): Promise<void> {
    const { clock, peers } = this.#options;
    try {
      for (;;) {
        await nextPulse(clock, substituteCheckMs, signal);
        const reports = new Map<string, ReturnType<Peers["report"]>>();
        const report = (endpoint: string): ReturnType<Peers["report"]> => {
          const asked = reports.get(endpoint) ?? peers.report(endpoint, [], signal);
          reports.set(endpoint, asked);
          return asked;
        };
        const concerned = [...this.#hosted.values()].filter(
          ({ replica, answers }) => replica.lag === undefined || !answers,
        );
        await Promise.all(concerned.map((hosted) => hosted.reviewSubstitute(report)));
      }
    } catch (error) {
      if (!isAbort(error, signal)) throw error;
    }
  }

  #host(shard: number): void {
    const { onPhase, name, ...parts } = this.#options;
    const hosted = new ShardCopy({
      ...parts,
      self: name,
      shard,
      handoffs: this.#handoffs,
      onTransferStep: () => this.#transferSteps++,
      epochs: () => this.#epochs,
      onPhase: (of, phase) => onPhase?.(of, phase),
    });
    this.#hosted.set(shard, hosted);
  }

  readonly #begun = new WeakMap<ShardCopy, object>();

  /** Starts a copy once per run. After the copy is gone, the shard can get a new one. */
  #begin(hosted: ShardCopy): void {
    const running = this.#running;
    if (running === undefined || this.#epochs === undefined || this.#begun.get(hosted) === running) return;
    this.#begun.set(hosted, running);
    const live = async (): Promise<void> => {
      try {
        await hosted.run(running.stop);
        if (hosted.phase === "gone" && !running.stop.aborted) this.#remove(hosted);
      } catch (error) {
        running.fail(error);
      }
    };
    const task = live().finally(() => running.tasks.delete(task));
    running.tasks.add(task);
  }

  #remove(hosted: ShardCopy): void {
    this.#hosted.delete(hosted.shard);
    if (this.#epochs !== undefined) this.adopt(this.#epochs.current, this.#epochs.earlier);
  }
}
