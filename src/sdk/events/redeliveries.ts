/**
 * Hands a durable subscriber the events that were set aside, and that a user has asked for again.
 *
 * Such an event is usually behind the subscription's position, so it comes between the others, and delays none of them. It stays
 * set aside until the subscriber has handled it. So a crash, or a library that knows no such requests, loses nothing.
 */
import { abortable } from "../../runtime/abortable.ts";
import { sleep } from "../../runtime/retry.ts";
import { type Attempts, lookMs } from "./attempts.ts";
import type { Bookmark } from "./bookmark.ts";
import { eventKey, findMessage } from "./failed-events.ts";
import type { ReaderLock } from "./reader-lock.ts";
import { type Delivered, type Offer, offersOf } from "./received.ts";
import { isRequested, type Place, type RecordName } from "./records.ts";
import type { Topic } from "./topics.ts";

export interface RedeliveriesOptions<T> {
  readonly topic: Topic<T>;
  readonly attempts: Attempts<T>;
  readonly bookmark: Bookmark;
  /** Replicas take it in turn, so that each event goes to one of them. Undefined for a reader that holds it already. */
  readonly lock: ReaderLock | undefined;
  readonly signal: AbortSignal;
  readonly onNotice: (text: string) => void;
}

export class Redeliveries<T> {
  readonly #options: RedeliveriesOptions<T>;
  /** By `performance.now()`. */
  #nextLookAtMs = Number.NEGATIVE_INFINITY;

  constructor(options: RedeliveriesOptions<T>) {
    this.#options = options;
  }

  /** It is time to call `look`. */
  get isDue(): boolean {
    return performance.now() >= this.#nextLookAtMs;
  }

  /** Offers each requested event once, unless it waits after a failure. Returns false if there is no request. */
  async *look(): AsyncGenerator<Delivered<T>, boolean> {
    const { attempts, lock, signal } = this.#options;
    const names = await attempts.patiently(() => attempts.records.list());
    const requests = names.filter(({ kind }) => kind === "redelivery");
    requests.sort((one, other) => one.sequence - other.sequence || one.index - other.index);
    using held = requests.length > 0 ? await lock?.acquireIfFree(signal) : undefined;
    for (const name of requests) if (lock === undefined || held?.lost.aborted === false) yield* this.#serve(name);
    this.#nextLookAtMs = performance.now() + lookMs;
    return requests.length > 0;
  }

  /** For a subscription that is about to end. */
  async *untilNoneIsLeft(): AsyncGenerator<Delivered<T>, void> {
    const { attempts, signal } = this.#options;
    while (yield* this.look()) {
      const names = await attempts.patiently(() => attempts.records.list());
      if (names.some(({ kind }) => kind === "redelivery")) await sleep(lookMs, signal);
    }
  }

  async *#serve(name: RecordName): AsyncGenerator<Delivered<T>, void> {
    const { attempts, bookmark, signal, onNotice } = this.#options;
    const { records } = attempts;
    const withdraw = (): Promise<unknown> => attempts.patiently(() => records.remove(name));
    const [aside, request] = await attempts.patiently(() =>
      Promise.all([records.read("aside", name), records.read("redelivery", name)]),
    );
    if (aside === undefined || !isRequested(aside, request)) return void (await withdraw());
    const place = { sequence: name.sequence, index: name.index, atMs: aside.atMs };
    const { waitMs } = await attempts.stateAfter("redelivery", place, request);
    if (waitMs > 0) return;
    const offer = await attempts.patiently(() => this.#offerOf(place));
    if (offer === undefined) {
      const { name: durable, stream } = records.durable;
      onNotice(
        `NATS has removed the event ${eventKey(stream, place)}, so the subscription ${durable} leaves it set aside`,
      );
      return void (await withdraw());
    }
    // Otherwise a crash at this event would count for the one before it.
    await abortable(bookmark.flush(), signal);
    yield* attempts.once({ ...offer, setAsideAtMs: aside.changedAtMs }, request.attempts);
  }

  /** Never from the record's copy: any user can write that, and a subscriber trusts the events of a stream. */
  async #offerOf(place: Place): Promise<Offer<T> | undefined> {
    const { topic, attempts } = this.#options;
    const stored = await findMessage(attempts.records.durable, place);
    return stored && offersOf(topic, stored)[place.index];
  }
}
