/**
 * Distributes membership events to consumers. Each consumer has a bounded queue, so a slow one delays nothing. A
 * consumer that missed events receives the whole membership when it reads again.
 */
import { BoundedQueue } from "../../../runtime/queue.ts";
import type { Member, MemberEvent } from "../member.ts";

export type FeedEvent = MemberEvent | { readonly kind: "resync"; readonly members: readonly Member[] };

export const feedEventsMax = 1_024;
const subscribersMax = 64;

interface Subscriber {
  readonly queue: BoundedQueue<MemberEvent>;
  hasMissed: boolean;
}

export class EventFeed implements Disposable {
  readonly #members: () => readonly Member[];
  readonly #subscribers = new Set<Subscriber>();
  #missed = 0;

  constructor(members: () => readonly Member[]) {
    this.#members = members;
  }

  /** Events that were dropped because a consumer's queue was full. */
  get missed(): number {
    return this.#missed;
  }

  publish(event: MemberEvent): void {
    for (const subscriber of this.#subscribers) {
      if (!subscriber.hasMissed && subscriber.queue.push(event)) continue;
      subscriber.hasMissed = true;
      this.#missed++;
    }
  }

  /** Yields the current members, then every change. Ends when the feed is disposed. Throws the abort reason. */
  async *events(signal: AbortSignal): AsyncGenerator<FeedEvent, void, undefined> {
    if (this.#subscribers.size >= subscribersMax)
      throw new Error(`too many consumers of membership events; the maximum is ${subscribersMax}`);
    const subscriber: Subscriber = { queue: new BoundedQueue(feedEventsMax), hasMissed: false };
    this.#subscribers.add(subscriber);
    try {
      yield { kind: "resync", members: this.#members() };
      for (;;) {
        const events = await subscriber.queue.takeAll(signal);
        if (events.length === 0) return;
        yield* events;
        if (!subscriber.hasMissed) continue;
        subscriber.hasMissed = false;
        yield { kind: "resync", members: this.#members() };
      }
    } finally {
      this.#subscribers.delete(subscriber);
    }
  }

  [Symbol.dispose](): void {
    for (const { queue } of this.#subscribers) queue.close();
  }
}
