/**
 * Keeps the shards assigned to suitable trackers: reads the members, computes the next epoch, and creates it.
 *
 * Any number of coordinators may run a placer. They coordinate by the epochs alone: the first one to create a number
 * wins, and the others compute again from that epoch. The {@link Decider} decides which shards move, and why.
 */
import type { Candidates } from "../../core/placement/candidate.ts";
import { Decider, type DeciderOptions } from "../../core/placement/decider.ts";
import type { EpochLog } from "../../core/placement/epoch-log.ts";
import { withLastMoves } from "../../core/placement/last-moves.ts";
import { type CopyMove, moveText } from "../../core/placement/move.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";

export interface PlacerOptions extends DeciderOptions {
  readonly epochs: EpochLog;
  readonly candidates: Candidates;
  readonly clock: Clock;
  readonly log: Logger;
  /** Returns a number from 0 to 1. */
  readonly random: () => number;
  /** False while another coordinator creates the epochs. Any one may create the first. Default: true. */
  readonly isOnDuty?: () => boolean;
  /** Called with the moves of an epoch that this placer created. */
  readonly onMoves?: (epoch: bigint, moves: readonly CopyMove[]) => void;
}

/** Interval between evaluations if nothing changes. */
const evaluateMs = 5_000;
/** The same while this placer would move shards, but is not on duty. It may become the leader at any time. */
const offDutyMs = 1_000;
/** Minimum interval between evaluations. */
const evaluateMinMs = 100;
/** Maximum random delay before an epoch is created. Other placers that computed the same moves then find them done. */
const turnMaxMs = 1_000;
/**
 * Timeout for creating an epoch. It is then computed again, because members may have changed, above all during an
 * outage of the store.
 */
const createMaxMs = 5_000;

export class Placer {
  readonly #options: PlacerOptions;
  readonly #decider: Decider;
  #hasChanged = false;
  #wake: () => void = () => {};

  constructor(options: PlacerOptions) {
    this.#options = options;
    this.#decider = new Decider(options);
  }

  /** Runs until the signal aborts. Throws the abort reason, or an error of the epoch log that it can't recover from. */
  async run(signal: AbortSignal): Promise<void> {
    const failed = new AbortController();
    const stop = AbortSignal.any([signal, failed.signal]);
    using _changes = this.#options.candidates.onChange(() => this.#noteChange());
    const following = this.#follow(stop).catch((error: unknown) => failed.abort(error));
    try {
      for (;;) {
        this.#observe();
        const [isOnDuty, decides] = [this.#isOnDuty(), this.#decides()];
        if (isOnDuty && decides) await this.#takeTurn(stop);
        await this.#options.clock.sleep(evaluateMinMs, stop);
        if (!this.#hasChanged) await this.#pause(decides && !isOnDuty ? offDutyMs : evaluateMs, stop);
      }
    } finally {
      failed.abort(signal.reason);
      await following;
    }
  }

  async #follow(signal: AbortSignal): Promise<void> {
    for await (const assignment of this.#options.epochs.changes(signal)) {
      this.#decider.epoch(assignment, this.#options.clock.monotonicMs());
      this.#noteChange();
    }
  }

  #noteChange(): void {
    this.#hasChanged = true;
    this.#wake();
  }

  #observe(): void {
    this.#hasChanged = false;
    const { candidates, epochs, clock } = this.#options;
    const nowMs = clock.monotonicMs();
    this.#decider.members(candidates.now(), nowMs);
    if (epochs.current !== undefined) this.#decider.epoch(epochs.current, nowMs);
  }

  #isOnDuty(): boolean {
    return (this.#options.isOnDuty?.() ?? true) || this.#decider.current === undefined;
  }

  #decides(): boolean {
    return this.#decider.decide(this.#options.clock.monotonicMs()).kind === "changed";
  }

  async #takeTurn(signal: AbortSignal): Promise<void> {
    const { epochs, clock, log, random, onMoves } = this.#options;
    if (!this.#decider.canBegin) await clock.sleep(random() * turnMaxMs, signal);
    this.#observe();
    const placement = this.#decider.decide(clock.monotonicMs());
    if (placement.kind === "unchanged" || !this.#isOnDuty()) return;
    const { next, moves } = placement;
    const limit = clock.timeout(createMaxMs, signal);
    try {
      if ((await epochs.create(withLastMoves(next, moves, clock.nowMs()), limit)) === "taken") return;
    } catch (error) {
      signal.throwIfAborted();
      log.warn({ epoch: String(next.epoch), error }, "could not store the next epoch; computing it again");
      return;
    }
    log.info({ epoch: String(next.epoch), moves: moves.map(moveText) }, "created an epoch that moves shards");
    onMoves?.(next.epoch, moves);
  }

  async #pause(ms: number, signal: AbortSignal): Promise<void> {
    const woken = new AbortController();
    this.#wake = () => woken.abort();
    try {
      await this.#options.clock.sleep(ms, AbortSignal.any([signal, woken.signal]));
    } catch (error) {
      signal.throwIfAborted();
      if (!woken.signal.aborted) throw error;
    } finally {
      this.#wake = () => {};
    }
  }
}
