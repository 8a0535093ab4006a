/** Decides when a failed event of a durable subscription comes again, and notices an event at which the loop stays long. */
import { abortable } from "../../runtime/abortable.ts";
import { sleep } from "../../runtime/retry.ts";
import { Attempt, eventRecordOf, retryDelayMs, runningMaxMs } from "./attempt.ts";
import { eventKey } from "./failed-events.ts";
import { Patience, type Waiting } from "./patience.ts";
import { nextSequence, type Position } from "./position.ts";
import type { Delivered, Offer } from "./received.ts";
import type { AttemptKind, Place, RecordName, Records, StoredRecord } from "./records.ts";

export interface AttemptsOptions extends Waiting {
  readonly records: Records;
  readonly isShared: boolean;
  readonly onNotice: (text: string) => void;
}

/** What the records say of an event that is not done. */
export interface RetryState {
  /** How often the subscriber has got it. */
  readonly attempts: number;
  /** Look again after this time. 0: the event is due. */
  readonly waitMs: number;
  /** The last attempt has ended without a result. */
  readonly hasCrashed: boolean;
}

const untried: RetryState = { attempts: 0, waitMs: 0, hasCrashed: false };
/** An attempt gets the record `running` after one to two such periods, and again after each further one. */
const slowMs = 2_000;
/** So often a waiting reader looks whether the event has been handled or set aside, and any reader for requests. */
export const lookMs = 2_000;

export class Attempts<T> implements Disposable {
  readonly records: Records;
  readonly #options: AttemptsOptions;
  readonly #timer: NodeJS.Timeout;
  #current: Attempt<T> | undefined;
  #onSlow: ((attempt: Attempt<T>) => void) | undefined;
  #seen: Attempt<T> | undefined;
  #isRecording = false;
  #recorded = new Map<number, RecordName[]>();

  constructor(options: AttemptsOptions) {
    this.records = options.records;
    this.#options = options;
    this.#timer = setInterval(() => void this.#watch(), slowMs).unref();
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
  }

  /** Learns which events have records. Removes those before `passed`, which have expired, or which version 0.6.0 has handled. */
  async refresh(passed?: Position): Promise<void> {
    const recorded = new Map<number, RecordName[]>();
    for (const name of await this.patiently(() => this.records.list())) {
      const isOfAttempts = name.kind === "failed" || name.kind === "batch";
      if (passed !== undefined && isOfAttempts && name.sequence > 0 && name.sequence < nextSequence(passed))
        await this.patiently(() => this.records.remove(name));
      else recorded.set(name.sequence, [...(recorded.get(name.sequence) ?? []), name]);
    }
    this.#recorded = recorded;
  }

  /** The records of a message, as of the last `refresh`. */
  recordsOf(sequence: number): readonly RecordName[] | undefined {
    return this.#recorded.get(sequence);
  }

  isRecorded({ place }: Offer<T>): boolean {
    return (
      this.recordsOf(place.sequence)?.some(({ kind, index }) => kind !== "batch" && index === place.index) ?? false
    );
  }

  /** Undefined if the event is done. */
  async retryState(offer: Offer<T>): Promise<RetryState | undefined> {
    const { records, onNotice } = this.#options;
    const { place } = offer;
    const [aside, failed] = await this.patiently(() =>
      Promise.all([records.read("aside", place), records.read("failed", place)]),
    );
    if (aside !== undefined || failed?.state === "handled") {
      if (failed?.state !== "handled")
        onNotice(`the subscription ${records.durable.name} passes the event ${this.#keyOf(offer)}, which is set aside`);
      await this.patiently(() => records.remove({ ...place, kind: "failed" }));
      return undefined;
    }
    return failed === undefined ? untried : await this.stateAfter("failed", place, failed);
  }

  /** What follows from the record of an event's last attempt. */
  async stateAfter(kind: AttemptKind, place: Place, record: StoredRecord<AttemptKind>): Promise<RetryState> {
    const { isShared } = this.#options;
    const { state, attempts, changedAtMs, hasLoopEnded } = record;
    const ageMs = Math.max(0, Date.now() - changedAtMs);
    const hasCrashed = state !== "failed";
    // With one reader, the lock shows that the writer has gone.
    if (isShared && state === "running" && ageMs < runningMaxMs) return { attempts, waitMs: lookMs, hasCrashed: false };
    // Replicas use the delay for other events. One reader has no others, and its program decides when the next loop begins.
    if (attempts === 0 || (!isShared && (hasCrashed || hasLoopEnded))) return { attempts, waitMs: 0, hasCrashed };
    // The clock of the writer may be ahead. Its record must not delay the event by that difference.
    if (changedAtMs > Date.now()) await this.#tryToRecord(kind, place, { ...record, changedAtMs: Date.now() });
    return { attempts, waitMs: Math.max(0, retryDelayMs(attempts) - ageMs), hasCrashed };
  }

  /** A process has ended at its first attempt. */
  noteCrash(offer: Offer<T>): Promise<void> {
    return this.#tryToRecord("failed", offer.place, { ...eventRecordOf(offer, 1), state: "crashed" });
  }

  /** `onSlow` is called each time that a slow attempt has got its record. */
  begin(offer: Offer<T>, earlier: number, onSlow?: (attempt: Attempt<T>) => void): Attempt<T> {
    this.#options.signal.throwIfAborted();
    this.#onSlow = onSlow;
    this.#current = new Attempt(offer, earlier, this.records);
    return this.#current;
  }

  /** Offers the event once, and counts the attempt also after a crash. Returns whether the event is done. */
  async *once(offer: Offer<T>, earlier: number): AsyncGenerator<Delivered<T>, boolean> {
    const attempt = this.begin(offer, earlier);
    let isDone = false;
    try {
      await abortable(attempt.recordRunning(), this.#options.signal);
      yield attempt.event();
      attempt.isFinished = true;
    } finally {
      isDone = (await attempt.end(this.#options.signal.aborted)) === "done";
    }
    return isDone;
  }

  /** Offers the event until it is done, and nothing else meanwhile. `failures`: those that may have no record. */
  async *untilDone(offer: Offer<T>, failures = 0): AsyncGenerator<Delivered<T>, void> {
    const { records, signal, onNotice } = this.#options;
    for (let [count, noticed] = [failures, 0]; ;) {
      const retryState = await this.retryState(offer);
      if (retryState === undefined) return;
      const waitMs = retryState.attempts < count ? retryDelayMs(count) : retryState.waitMs;
      const hasRecord = retryState.attempts >= count;
      count = Math.max(count, retryState.attempts);
      // A single failure deserves no notice.
      if (waitMs > 0 && count > Math.max(1, noticed))
        onNotice(
          `the subscription ${records.durable.name} waits at the event ${this.#keyOf(offer)}, which has failed ${count} times; ` +
            `see  baton subscriptions show ${records.durable.name}`,
        );
      noticed = count;
      if (waitMs > 0) await sleep(hasRecord ? Math.min(waitMs, lookMs) : waitMs, signal);
      if (waitMs > 0 && hasRecord) continue;
      if (yield* this.once(offer, count++)) return;
    }
  }

  async #watch(): Promise<void> {
    if (this.#options.signal.aborted) return this[Symbol.dispose]();
    const [attempt, onSlow] = [this.#current, this.#onSlow];
    const isSlow = attempt === this.#seen;
    this.#seen = attempt;
    if (attempt === undefined || attempt.isFinished || !isSlow || this.#isRecording) return;
    this.#isRecording = true;
    if (await attempt.recordRunning()) onSlow?.(attempt);
    this.#isRecording = false;
  }

  async #tryToRecord(kind: AttemptKind, place: Place, record: Omit<StoredRecord<"failed">, "atMs">): Promise<void> {
    await abortable(
      this.records.write(kind, place, record).catch(() => false),
      this.#options.signal,
    );
  }

  #keyOf({ place }: Offer<T>): string {
    return eventKey(this.records.durable.stream, place);
  }

  /** Repeats a request to NATS during an outage. */
  async patiently<Result>(request: () => Promise<Result>): Promise<Result> {
    const patience = new Patience(this.#options);
    patience.noteSuccess();
    for (;;) {
      try {
        return await abortable(request(), this.#options.signal);
      } catch (error) {
        await patience.outlast(error);
      }
    }
  }
}
