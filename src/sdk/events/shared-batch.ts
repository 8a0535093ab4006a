/**
 * Hands the events of one batch to a replica, and answers NATS for the batch.
 *
 * NATS delivers only whole batches again. So a batch with a failed or slow event goes back with a record that says which of its
 * events are left. It stays unacknowledged until all are done, so a lost record causes only repeats.
 */
import type { JsMsg } from "nats";
import { abortable } from "../../runtime/abortable.ts";
import { type Attempt, type Outcome, retryDelayMs } from "./attempt.ts";
import type { Attempts } from "./attempts.ts";
import { storedAtMs } from "./position.ts";
import type { Delivered, Offer } from "./received.ts";
import type { Place, StoredRecord } from "./records.ts";

/** What a batch needs of the replica that has fetched it. */
export interface Replica<T> {
  readonly attempts: Attempts<T>;
  readonly signal: AbortSignal;
  /** Whether to store the progress before each event, if so many deliveries of the batch have left no trace. */
  writesAhead(untraced: number): boolean;
  /** Stops fetching, and gives the batches that it has not begun to other replicas. */
  releaseOthers(): void;
  /** The subscriber has yet to learn of a gap. */
  isAfterGap(): boolean;
  noteGapTold(): void;
}

export class SharedBatch<T> {
  /** An event has failed, and NATS has not stored that. */
  hasUnrecordedFailure = false;
  /** It stores its progress before each event. */
  writesAhead = false;
  readonly #message: JsMsg;
  readonly #offers: readonly Offer<T>[];
  readonly #replica: Replica<T>;
  readonly #place: Place;
  #next = 0;
  /** The events before `#next` that are not done, and when each is due by `performance.now()`. */
  readonly #open = new Map<number, number>();
  #stored: Omit<StoredRecord<"batch">, "atMs"> | undefined;
  #isBlocked = false;
  #isAnswered = false;
  #running: Attempt<T> | undefined;
  #releasing: Promise<void> | undefined;

  constructor(message: JsMsg, offers: readonly Offer<T>[], replica: Replica<T>) {
    this.#message = message;
    this.#offers = offers;
    this.#replica = replica;
    this.#place = { sequence: message.seq, index: 0, atMs: storedAtMs(message) };
  }

  async *events(): AsyncGenerator<Delivered<T>, void> {
    const { attempts } = this.#replica;
    if (this.#message.redelivered || attempts.recordsOf(this.#message.seq)) await this.#load();
    try {
      // A failed event may end the loop again, so the others come first. Not if they wait for room for a record.
      if (this.#stored?.state === "blocked") yield* this.#retries();
      for (let offer = this.#untried(); offer !== undefined; offer = this.#untried()) {
        if (this.writesAhead) await abortable(this.#save("trying"), this.#replica.signal);
        const attempt = this.#begin(offer, 0);
        this.#next++;
        try {
          yield attempt.event();
          attempt.isFinished = true;
        } finally {
          if (attempt.isPlainSuccess) this.#note(attempt, "done");
          else await this.#end(attempt);
        }
      }
      if (this.#open.size > 0) yield* this.#retries();
    } finally {
      if (this.#stored === undefined && this.#isComplete()) this.#answer();
      else await this.#settle();
    }
  }

  async #load(): Promise<void> {
    const { attempts, signal } = this.#replica;
    await attempts.refresh();
    const hasRecord = attempts.recordsOf(this.#message.seq)?.some(({ kind }) => kind === "batch");
    const stored = hasRecord ? await abortable(attempts.records.read("batch", this.#place), signal) : undefined;
    this.#stored = stored;
    this.#next = stored?.next ?? 0;
    for (const index of stored?.open ?? []) if (index < this.#offers.length) this.#open.set(index, 0);
    const suspect = this.#offers[this.#next];
    if (suspect === undefined) return;
    const untraced = this.#message.info.deliveryCount - (stored?.delivery ?? 0) - 1;
    if (stored?.state !== "trying") this.writesAhead = this.#replica.writesAhead(untraced);
    else {
      if (!attempts.isRecorded(suspect)) await attempts.noteCrash(suspect);
      this.#open.set(this.#next++, 0);
      this.writesAhead = true;
    }
  }

  #untried(): Offer<T> | undefined {
    if (this.#isAnswered || this.#isBlocked) return undefined;
    for (;;) {
      const offer = this.#offers[this.#next];
      if (offer === undefined || !this.#replica.attempts.isRecorded(offer)) return offer;
      this.#open.set(this.#next++, 0);
    }
  }

  async *#retries(): AsyncGenerator<Delivered<T>, void> {
    const { attempts, signal } = this.#replica;
    for (const [index, dueAtMs] of [...this.#open]) {
      const offer = this.#offers[index];
      if (this.#isAnswered || offer === undefined || dueAtMs > performance.now()) continue;
      const retryState = await attempts.retryState(offer);
      if (retryState === undefined) this.#open.delete(index);
      else if (retryState.waitMs > 0) this.#open.set(index, performance.now() + retryState.waitMs);
      else {
        // After a crash they would wait until NATS misses this replica.
        if (retryState.hasCrashed) this.#replica.releaseOthers();
        await abortable(this.#save(), signal);
        const attempt = this.#begin(offer, retryState.attempts);
        try {
          await abortable(attempt.recordRunning(), signal);
          yield attempt.event();
          attempt.isFinished = true;
        } finally {
          await this.#end(attempt);
        }
      }
    }
  }

  #begin(offer: Offer<T>, earlier: number): Attempt<T> {
    const { attempts, isAfterGap } = this.#replica;
    this.#running = attempts.begin(isAfterGap() ? { ...offer, afterGap: true } : offer, earlier, this.#onSlow);
    return this.#running;
  }

  readonly #onSlow = (attempt: Attempt<T>): void => {
    const { index } = attempt.offer.place;
    const hasOthers = this.#next < this.#offers.length || [...this.#open.keys()].some((other) => other !== index);
    if (attempt === this.#running && hasOthers && !this.#isAnswered) this.#releasing ??= this.#release(attempt);
  };

  /** Gives the batch's other events to other replicas, while this one stays at its event. */
  async #release(attempt: Attempt<T>): Promise<void> {
    this.#open.set(attempt.offer.place.index, 0);
    attempt.isBatchReleased = await this.#save();
    if (attempt.isBatchReleased) this.#answer(0);
    this.#releasing = undefined;
  }

  async #end(attempt: Attempt<T>): Promise<void> {
    this.#running = undefined;
    await this.#releasing;
    this.#note(attempt, await attempt.end(this.#replica.signal.aborted));
  }

  #note({ offer, number }: Attempt<T>, outcome: Outcome): void {
    const { index } = offer.place;
    const isFirst = !this.#open.has(index);
    this.hasUnrecordedFailure ||= outcome === "unrecorded";
    if (outcome === "done") {
      if (!isFirst) this.#open.delete(index);
      if (offer.afterGap) this.#replica.noteGapTold();
    } else if (outcome === "failed") this.#open.set(index, performance.now() + retryDelayMs(number));
    else if (!isFirst) this.#open.set(index, outcome === "stopped" ? 0 : performance.now() + this.#batchDelayMs());
    else {
      this.#next = index;
      this.#isBlocked = outcome === "unrecorded";
    }
  }

  async #settle(): Promise<void> {
    if (this.#isAnswered) return;
    if (this.#isComplete()) {
      this.#answer();
      await this.#replica.attempts.records.remove({ ...this.#place, kind: "batch" }).catch(() => false);
      return;
    }
    const isUntouched = this.#next === 0 && this.#stored === undefined;
    const isSaved = isUntouched || (await this.#save(this.#isBlocked ? "blocked" : undefined));
    this.hasUnrecordedFailure ||= !isSaved;
    if (!isSaved || this.#isBlocked) this.#answer(this.#batchDelayMs());
    else this.#answer(this.#next < this.#offers.length ? 0 : Math.min(...this.#open.values()) - performance.now());
  }

  #isComplete(): boolean {
    return this.#next >= this.#offers.length && this.#open.size === 0;
  }

  #batchDelayMs(): number {
    return retryDelayMs(this.#message.info.deliveryCount);
  }

  /** Returns false if NATS has not stored the progress. */
  async #save(state?: StoredRecord<"batch">["state"]): Promise<boolean> {
    const [stored, open] = [this.#stored, [...this.#open.keys()]];
    const record = { next: this.#next, open, delivery: this.#message.info.deliveryCount, state };
    if (stored !== undefined && stored.next >= this.#offers.length && String(stored.open) === String(open)) return true;
    const isStored = await this.#replica.attempts.records.write("batch", this.#place, record).catch(() => false);
    if (isStored) this.#stored = record;
    else this.writesAhead = false;
    return isStored;
  }

  /** Acknowledges the batch, or lets it come again after a delay. */
  #answer(delayMs?: number): void {
    if (this.#isAnswered) return;
    this.#isAnswered = true;
    // Otherwise this replica's open request would get the batch again.
    if (delayMs !== undefined && delayMs <= 0) this.#replica.releaseOthers();
    try {
      if (delayMs === undefined) this.#message.ack();
      else this.#message.nak(Math.max(0, Math.ceil(delayMs)));
    } catch {
      // The connection is closed, so NATS will deliver the batch again.
    }
  }
}
