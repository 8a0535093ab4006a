/**
 * The life cycle of one tracker's copy of one shard (replica-phase.ts): where its data come from, when it answers, and
 * when it is deleted.
 *
 * Invariants: the copy answers only from data that are consistent as of one position. It refers callers to another
 * tracker while that one has more data. A copy that answers is given up only when all trackers that the newest epoch
 * names serve the shard, and it stops answering before its data are deleted.
 */

import { BusError } from "../cluster/bus/bus.ts";
import { flowStreamName } from "../core/flow/events.ts";
import { type Assignment, holdersOf, type TrackerMember } from "../core/placement/assignment.ts";
import type { Peers } from "../core/placement/peers.ts";
import {
  caughtUpLagMax,
  isCaughtUp,
  nextPhase,
  type ReplicaEvent,
  type ReplicaPhase,
} from "../core/placement/replica-phase.ts";
import { abortable } from "../runtime/abortable.ts";
import type { Permits } from "../runtime/permits.ts";
import { isAbort } from "../runtime/retry.ts";
import { ChangeLog } from "./change-log.ts";
import { type Asked, candidatesFor, chooseCopySource, chooseSubstitute, isReplayCheaper } from "./copy-source.ts";
import { DatabaseFault } from "./database-fault.ts";
import type { FlowStore } from "./flow-store.ts";
import { type ReplicaOptions, type ReplicaStatus, ShardReplica } from "./replica.ts";
import { receiveRows, type TransferOptions } from "./transfer.ts";

export interface Epochs {
  readonly current: Assignment;
  /** Newest first. */
  readonly earlier: readonly Assignment[];
}

export interface ShardCopyOptions extends Omit<ReplicaOptions, "refill">, TransferOptions {
  /** Name of this tracker. */
  readonly self: string;
  readonly store: FlowStore;
  /** Undefined: no epoch is known yet. */
  readonly epochs: () => Epochs | undefined;
  /** Limits how many shards this tracker copies at a time. */
  readonly handoffs: Permits;
  readonly onPhase: (shard: number, phase: ReplicaPhase) => void;
}

export interface ShardCopyStatus extends ReplicaStatus {
  readonly phase: ReplicaPhase;
  /** Name of the tracker that answers until this copy has caught up. */
  readonly copySource: string | undefined;
}

/** How long to wait for a tracker that should have the shard before building the shard without it. */
const copySourceWaitMs = 5_000;
const askAgainMs = 200;
/** Failed transfers after which the shard is built from the stream. */
const copiesMax = 5;
const caughtUpCheckMs = 50;
const relievedCheckMs = 500;

export class ShardCopy {
  readonly replica: ShardReplica;
  readonly changes = new ChangeLog();
  readonly #options: ShardCopyOptions;
  #phase: ReplicaPhase = "joining";
  /** The tracker that answers until this copy has caught up. */
  #copySource: TrackerMember | undefined;
  /** The tracker that answers while this copy makes no progress. */
  #substitute: TrackerMember | undefined;
  #taken = false;
  /** Aborted and replaced at every change of the phase. */
  #turn = new AbortController();

  constructor(options: ShardCopyOptions) {
    this.#options = options;
    this.replica = new ShardReplica({ ...options, refill: (signal) => this.#refill(signal) });
    this.replica.subscribe(this.changes);
  }

  get shard(): number {
    return this.#options.shard;
  }

  get phase(): ReplicaPhase {
    return this.#phase;
  }

  get copySource(): TrackerMember | undefined {
    const source = this.#phase === "joining" || this.#phase === "tailing" ? this.#copySource : undefined;
    return source ?? this.#substitute;
  }

  get answers(): boolean {
    return this.#phase !== "joining" && this.#phase !== "gone" && this.copySource === undefined;
  }

  /** No message is known to be missing, and at most a few are left to apply. */
  get isUpToDate(): boolean {
    return isCaughtUp({ lag: this.replica.lag, complete: this.replica.complete, taken: false });
  }

  status(): ShardCopyStatus {
    return { ...this.replica.status(), phase: this.#phase, copySource: this.copySource?.name };
  }

  handle(event: ReplicaEvent): void {
    const before = this.#phase;
    const phase = nextPhase(before, event);
    if (phase === before) return;
    this.#phase = phase;
    if (phase !== "joining" && phase !== "tailing") this.#copySource = undefined;
    if (phase === "serving") this.#taken = false;
    if (phase === "gone") this.replica.release();
    const turn = this.#turn;
    this.#turn = new AbortController();
    turn.abort();
    this.#options.onPhase(this.shard, phase);
  }

  /** A copy that makes no progress refers its callers and watchers to a holder that is further, as long as there is one. */
  async reviewSubstitute(report: (endpoint: string) => ReturnType<Peers["report"]>): Promise<void> {
    const { epochs, self, shard, log } = this.#options;
    const current = epochs()?.current;
    const isStalled = (): boolean =>
      this.replica.lag === undefined && this.#phase !== "joining" && this.#phase !== "gone";
    const others = current !== undefined && isStalled() ? candidatesFor(shard, self, current, []) : [];
    const asked = await Promise.all(
      others.map(async (tracker) => ({ tracker, replica: (await report(tracker.endpoint))?.replicas.get(shard) })),
    );
    const hasAnswered = this.answers;
    this.#substitute = isStalled() ? chooseSubstitute(asked, this.replica.status().committed) : undefined;
    if (!hasAnswered || this.answers) return;
    log.warn({ shard, to: this.#substitute?.name }, "a copy of a shard makes no progress; referring its callers");
    this.replica.release();
  }

  /** Loads the stored shard at the start, and again after a database fault. Throws if the database fails. */
  async load(): Promise<void> {
    await this.replica.load();
    this.#copySource = undefined;
    this.handle(this.replica.isStored ? "filled" : "emptied");
  }

  /** Runs until the copy is gone and its data are deleted, or the signal aborts. Throws if the database fails. */
  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const turn = this.#turn.signal;
      if (this.#phase === "gone") return await this.#options.store.wipe(this.shard);
      if (this.#phase === "joining") await this.#join(AbortSignal.any([signal, turn]));
      else await this.#follow(signal);
    }
  }

  async #join(stop: AbortSignal): Promise<void> {
    const { clock, log, shard } = this.#options;
    const beganMs = clock.monotonicMs();
    try {
      for (let copies = 0; copies < copiesMax;) {
        const { choice, likely } = await this.#queryTrackers(stop);
        if (choice.kind === "nobody") break;
        this.#copySource = choice.kind === "found" ? choice.tracker : likely;
        if (choice.kind === "found") {
          if (await this.#take(choice.tracker, stop)) return this.handle("filled");
          copies++;
        } else if (clock.monotonicMs() >= beganMs + copySourceWaitMs) {
          log.warn({ shard }, "no tracker provides a copy of the shard; building it from the event stream");
          break;
        }
        await clock.sleep(askAgainMs, stop);
      }
      this.#copySource = undefined;
      this.handle("filled");
    } catch (error) {
      if (!isAbort(error, stop)) throw error;
    }
  }

  async #queryTrackers(stop: AbortSignal) {
    const { epochs, self, peers, shard } = this.#options;
    const known = epochs();
    if (known === undefined) throw new Error("can't join a shard before an epoch is known");
    const candidates = candidatesFor(shard, self, known.current, known.earlier);
    const isFormer = ({ name }: TrackerMember): boolean =>
      known.earlier.some((epoch) => holdersOf(epoch, shard).some((holder) => holder.name === name));
    const asked = await Promise.all(
      candidates.map(async (tracker): Promise<Asked> => {
        const report = await peers.report(tracker.endpoint, [shard], stop);
        const replica = report === undefined ? "silent" : (report.replicas.get(shard) ?? "none");
        return { tracker, replica, former: isFormer(tracker) };
      }),
    );
    return { choice: chooseCopySource(asked), likely: asked.find(({ former }) => former)?.tracker };
  }

  /** Returns false if the transfer failed or the copy cannot be read. */
  async #take(copySource: TrackerMember, stop: AbortSignal): Promise<boolean> {
    const { bus, log, shard, store, clock, handoffs } = this.#options;
    const beganMs = clock.monotonicMs();
    try {
      using _turn = await handoffs.take(stop);
      const isCopied = !isReplayCheaper(await bus.streamRange(flowStreamName, stop));
      if (isCopied) {
        await store.takeOver(shard, receiveRows(this.#options, copySource, stop));
        await this.replica.load();
        if (!this.replica.isStored) return false;
      }
      this.#taken = true;
      const tookMs = Math.round(clock.monotonicMs() - beganMs);
      log.info(
        { shard, from: copySource.name, isCopied, flows: this.replica.status().flows, tookMs },
        "took over a shard",
      );
      return true;
    } catch (error) {
      if (error instanceof DatabaseFault || isAbort(error, stop)) throw error;
      log.warn({ shard, from: copySource.name, error }, "failed to take over a shard");
      if (!(error instanceof BusError)) await store.wipe(shard);
      return false;
    }
  }

  /**
   * Replaces a stored shard that no longer matches the stream by another tracker's copy. This is faster than requesting
   * snapshots from every instance.
   */
  async #refill(signal: AbortSignal): Promise<boolean> {
    // If the copy was just taken over and is already outdated, another transfer does not help.
    if (this.#taken || this.#phase === "leaving") {
      this.#taken = false;
      return false;
    }
    const { clock } = this.#options;
    // A copy without stored data has already waited for other trackers while joining.
    const waitMs = this.replica.isStored ? copySourceWaitMs : 0;
    const beganMs = clock.monotonicMs();
    for (;;) {
      const { choice } = await this.#queryTrackers(signal);
      if (choice.kind === "found") {
        if (!(await this.#take(choice.tracker, signal))) return false;
        this.handle("filled");
        return true;
      }
      // Another tracker may have just started and be about to catch up. Two trackers that wait for each other stop
      // after this time.
      if (choice.kind === "nobody" || clock.monotonicMs() >= beganMs + waitMs) return false;
      await clock.sleep(askAgainMs, signal);
    }
  }

  /** Follows the stream until the copy is gone or has lost its data. */
  async #follow(signal: AbortSignal): Promise<void> {
    const ended = new AbortController();
    const stop = AbortSignal.any([signal, ended.signal]);
    const watching = this.#advancePhase(stop).finally(() => ended.abort());
    try {
      await this.replica.run(stop);
    } finally {
      ended.abort();
      await watching;
    }
  }

  /**
   * Advances the phase while the copy follows the stream. Returns when there is nothing left to follow or the signal
   * aborts.
   */
  async #advancePhase(stop: AbortSignal): Promise<void> {
    while (!stop.aborted && this.#phase !== "joining" && this.#phase !== "gone") {
      const change = AbortSignal.any([stop, this.#turn.signal]);
      try {
        if (this.#phase === "tailing") await this.#untilCaughtUp(change);
        else if (this.#phase === "leaving") await this.#untilRelieved(change);
        else await abortable(new Promise<never>(() => {}), change);
      } catch (error) {
        if (!isAbort(error, change)) throw error;
      }
    }
  }

  async #untilCaughtUp(change: AbortSignal): Promise<void> {
    const { replica } = this;
    while (!isCaughtUp({ lag: replica.lag, complete: replica.complete, taken: this.#taken }))
      await this.#options.clock.sleep(caughtUpCheckMs, change);
    this.handle("caught-up");
  }

  async #untilRelieved(change: AbortSignal): Promise<void> {
    while (!(await this.#isRelieved(change))) await this.#options.clock.sleep(relievedCheckMs, change);
    change.throwIfAborted();
    this.handle("relieved");
  }

  async #isRelieved(change: AbortSignal): Promise<boolean> {
    const { epochs, peers, shard } = this.#options;
    const current = epochs()?.current;
    if (current === undefined) return false;
    const reports = await Promise.all(
      holdersOf(current, shard).map(({ endpoint }) => peers.report(endpoint, [shard], change)),
    );
    return reports.every((report) => {
      const replica = report?.replicas.get(shard);
      if (report === undefined || replica === undefined || report.epoch < current.epoch) return false;
      return replica.phase === "serving" && replica.lag !== undefined && replica.lag <= caughtUpLagMax;
    });
  }
}
