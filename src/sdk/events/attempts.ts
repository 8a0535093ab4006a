/** Decides when a failed event of a durable subscription comes again, and notices an event at which the loop stays long. */
import { abortable } from "../../runtime/abortable.ts";
import { sleep } from "../../runtime/retry.ts";
import { Attempt, eventMarkOf, retryDelayMs, runningMaxMs } from "./attempt.ts";
import { eventKey } from "./failed-events.ts";
import type { Mark, MarkName, Marks, Place } from "./marks.ts";
import { Patience, type Waiting } from "./patience.ts";
import { nextSequence, type Position } from "./position.ts";
import type { Delivered, Offer } from "./received.ts";

export interface Trying extends Waiting {
  readonly marks: Marks;
  readonly isShared: boolean;
  readonly onNotice: (text: string) => void;
}

/** What the marks say of an event that is not done. */
export interface Standing {
  readonly attempts: number;
  /** Look again after this time. 0: the event is due. */
  readonly waitMs: number;
  readonly hasCrashed: boolean;
}

const untried: Standing = { attempts: 0, waitMs: 0, hasCrashed: false };
/** An attempt gets the mark `running` after one to two such periods, and again after each further one. */
const slowMs = 2_000;
/** So often a waiting reader looks whether the event has been handled or set aside. */
const lookMs = 2_000;

export class Attempts<T> implements Disposable {
  readonly marks: Marks;
  readonly #trying: Trying;
  readonly #timer: NodeJS.Timeout;
  #current: Attempt<T> | undefined;
  #onSlow: ((attempt: Attempt<T>) => void) | undefined;
  #seen: Attempt<T> | undefined;
  #isMarking = false;
  #marked = new Map<number, MarkName[]>();

  constructor(trying: Trying) {
    this.marks = trying.marks;
    this.#trying = trying;
    this.#timer = setInterval(() => void this.#watch(), slowMs).unref();
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
  }

  /** Learns which events have marks. Removes those before `passed`, which have expired, or which version 0.6.0 has handled. */
  async refresh(passed?: Position): Promise<void> {
    const marked = new Map<number, MarkName[]>();
    for (const name of await this.#patiently(() => this.marks.list())) {
      if (passed !== undefined && name.kind !== "aside" && name.sequence > 0 && name.sequence < nextSequence(passed))
        await this.#patiently(() => this.marks.remove(name));
      else marked.set(name.sequence, [...(marked.get(name.sequence) ?? []), name]);
    }
    this.#marked = marked;
  }

  /** The marks of a message, as of the last `refresh`. */
  marksOf(sequence: number): readonly MarkName[] | undefined {
    return this.#marked.get(sequence);
  }

  isMarked({ place }: Offer<T>): boolean {
    return this.marksOf(place.sequence)?.some(({ kind, index }) => kind !== "batch" && index === place.index) ?? false;
  }

  /** Undefined if the event is done. */
  async standing(offer: Offer<T>): Promise<Standing | undefined> {
    const { marks, isShared, onNotice } = this.#trying;
    const { place } = offer;
    const [aside, failed] = await this.#patiently(() =>
      Promise.all([marks.read("aside", place), marks.read("failed", place)]),
    );
    if (aside !== undefined || failed?.state === "handled") {
      if (failed?.state !== "handled")
        onNotice(`the subscription ${marks.durable.name} passes the event ${this.#keyOf(offer)}, which is set aside`);
      await this.#patiently(() => marks.remove({ ...place, kind: "failed" }));
      return undefined;
    }
    if (failed === undefined) return untried;
    const { state, attempts, changedAtMs } = failed;
    const ageMs = Math.max(0, Date.now() - changedAtMs);
    // With one reader, the lock shows that the writer has gone.
    if (isShared && state === "running" && ageMs < runningMaxMs) return { attempts, waitMs: lookMs, hasCrashed: false };
    // The clock of the writer may be ahead. Its mark must not delay the event by that difference.
    if (changedAtMs > Date.now()) await this.#tryToMark(place, { ...failed, changedAtMs: Date.now() });
    return { attempts, waitMs: Math.max(0, retryDelayMs(attempts) - ageMs), hasCrashed: state !== "failed" };
  }

  /** A process has ended at its first attempt. */
  noteCrash(offer: Offer<T>): Promise<void> {
    return this.#tryToMark(offer.place, { ...eventMarkOf(offer, 1), state: "crashed" });
  }

  /** `onSlow` is called each time that a slow attempt has got its mark. */
  begin(offer: Offer<T>, earlier: number, onSlow?: (attempt: Attempt<T>) => void): Attempt<T> {
    this.#trying.signal.throwIfAborted();
    this.#onSlow = onSlow;
    this.#current = new Attempt(offer, earlier, this.marks);
    return this.#current;
  }

  /** Offers the event once, and counts the attempt also after a crash. Returns whether the event is done. */
  async *once(offer: Offer<T>, earlier: number): AsyncGenerator<Delivered<T>, boolean> {
    const attempt = this.begin(offer, earlier);
    let isDone = false;
    try {
      await abortable(attempt.markRunning(), this.#trying.signal);
      yield attempt.event();
      attempt.isFinished = true;
    } finally {
      isDone = (await attempt.end(this.#trying.signal.aborted)) === "done";
    }
    return isDone;
  }

  /** Offers the event until it is done, and nothing else meanwhile. `failures`: those that may have no mark. */
  async *untilDone(offer: Offer<T>, failures = 0): AsyncGenerator<Delivered<T>, void> {
    const { marks, signal, onNotice } = this.#trying;
    for (let [count, noticed] = [failures, 0]; ; ) {
      const standing = await this.standing(offer);
      if (standing === undefined) return;
      const waitMs = standing.attempts < count ? retryDelayMs(count) : standing.waitMs;
      const hasMark = standing.attempts >= count;
      count = Math.max(count, standing.attempts);
      // A single failure may be a `break`.
      if (waitMs > 0 && count > Math.max(1, noticed))
        onNotice(
          `the subscription ${marks.durable.name} waits at the event ${this.#keyOf(offer)}, which has failed ${count} times; ` +
            `see  baton subscriptions show ${marks.durable.name}`,
        );
      noticed = count;
      if (waitMs > 0) await sleep(hasMark ? Math.min(waitMs, lookMs) : waitMs, signal);
      if (waitMs > 0 && hasMark) continue;
      if (yield* this.once(offer, count++)) return;
    }
  }

  async #watch(): Promise<void> {
    if (this.#trying.signal.aborted) return this[Symbol.dispose]();
    const [attempt, onSlow] = [this.#current, this.#onSlow];
    const isSlow = attempt === this.#seen;
    this.#seen = attempt;
    if (attempt === undefined || attempt.isFinished || !isSlow || this.#isMarking) return;
    this.#isMarking = true;
    if (await attempt.markRunning()) onSlow?.(attempt);
    this.#isMarking = false;
  }

  async #tryToMark(place: Place, mark: Omit<Mark<"failed">, "atMs">): Promise<void> {
    await abortable(
      this.marks.write("failed", place, mark).catch(() => false),
      this.#trying.signal,
    );
  }

  #keyOf({ place }: Offer<T>): string {
    return eventKey(this.marks.durable.stream, place);
  }

  async #patiently<Result>(request: () => Promise<Result>): Promise<Result> {
    const patience = new Patience(this.#trying);
    patience.noteSuccess();
    for (;;) {
      try {
        return await abortable(request(), this.#trying.signal);
      } catch (error) {
        await patience.outlast(error);
      }
    }
  }
}
