/**
 * Hands a subscription's events to its only reader, in order. With a name, the reader stays at an event until that is done.
 *
 * The position is stored once a second, so it does not tell at which event a process has crashed. The next run therefore
 * stores it before each of its first events.
 */
import { abortable } from "../../runtime/abortable.ts";
import type { Attempts } from "./attempts.ts";
import type { Bookmark } from "./bookmark.ts";
import { type Delivered, delivered, gapOffer, type Offer, offersOf } from "./received.ts";
import type { Redeliveries } from "./redeliveries.ts";
import type { Step } from "./stream-reader.ts";
import type { Topic } from "./topics.ts";

/** After one crash. Each further crash that comes before a regular save multiplies it. */
const writeAheadEvents = 250;
const writeAheadFactor = 8;

export interface Ordered<T> {
  readonly steps: AsyncIterable<Step>;
  readonly topic: Topic<T>;
  readonly signal: AbortSignal;
}

/** Turns steps into events. */
class Offers<T> {
  readonly #topic: Topic<T>;
  /** The subscriber has yet to learn of a gap. */
  isAfterGap = false;

  constructor(topic: Topic<T>) {
    this.#topic = topic;
  }

  of({ missing, message, handled = 0 }: Step): readonly Offer<T>[] {
    const gap = missing && gapOffer(this.#topic, missing);
    this.isAfterGap ||= missing !== undefined && gap === undefined;
    const offers = message === undefined ? [] : offersOf(this.#topic, message).slice(handled);
    if (gap !== undefined) return [gap, ...offers];
    if (!this.isAfterGap || offers[0] === undefined) return offers;
    this.isAfterGap = false;
    return [{ ...offers[0], afterGap: true }, ...offers.slice(1)];
  }
}

export async function* unnamedEvents<T>({ steps, topic, signal }: Ordered<T>): AsyncGenerator<Delivered<T>, void> {
  const offers = new Offers(topic);
  for await (const step of steps)
    for (const offer of offers.of(step)) {
      signal.throwIfAborted();
      yield delivered(offer);
    }
}

export interface OrderedDurable<T> extends Ordered<T> {
  readonly bookmark: Bookmark;
  readonly attempts: Attempts<T>;
  readonly redeliveries: Redeliveries<T>;
  /** No earlier run has got a later message. */
  readonly storedEnd: number;
}

export async function* durableEvents<T>(reading: OrderedDurable<T>): AsyncGenerator<Delivered<T>, void> {
  const { steps, topic, signal, bookmark, attempts, redeliveries, storedEnd } = reading;
  const offers = new Offers(topic);
  const { crashes, trying } = bookmark.lastRun;
  let writesAheadLeft = crashes === 0 ? 0 : writeAheadEvents * writeAheadFactor ** (crashes - 1);
  let hasBegun = false;
  yield* redeliveries.look();
  for await (const step of steps) {
    for (const offer of offers.of(step)) {
      const { sequence, index, atMs } = offer.place;
      const isRecorded = attempts.isRecorded(offer);
      const hasCrashed = trying?.sequence === sequence && trying.handled === index;
      if (hasCrashed && !isRecorded) await attempts.noteCrash(offer);
      // The bookmark stays before a gap until the subscriber has learnt of it.
      if (isRecorded || hasCrashed || sequence === 0 || offer.afterGap) {
        await abortable(bookmark.flush(), signal);
        yield* attempts.untilDone(offer);
      } else {
        const writesAhead = writesAheadLeft-- > 0 && sequence <= storedEnd;
        const before = { sequence, atMs, handled: index };
        if (writesAhead || !hasBegun) await abortable(bookmark.writeAhead(before, crashes + 1, writesAhead), signal);
        hasBegun = true;
        const attempt = attempts.begin(offer, 0);
        let isDone = true;
        try {
          yield attempt.event();
          attempt.isFinished = true;
        } finally {
          if (!attempt.isPlainSuccess) {
            isDone = (await attempt.end(signal.aborted)) === "done";
            bookmark.note(isDone ? { ...before, handled: index + 1 } : before);
          }
        }
        if (!isDone) yield* attempts.untilDone(offer, 1);
      }
      if (sequence > 0) bookmark.note({ sequence, atMs, handled: index + 1 });
    }
    if (step.position !== undefined && !offers.isAfterGap) bookmark.note(step.position);
    if (redeliveries.isDue) yield* redeliveries.look();
  }
  yield* redeliveries.untilNoneIsLeft();
}
