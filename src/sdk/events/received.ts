/** What a subscriber's loop gets, and how the messages of NATS become that. */
import type { Missing } from "./missing.ts";
import { type StreamMessage, storedAtMs } from "./position.ts";
import type { Place } from "./records.ts";
import type { Topic } from "./topics.ts";

export interface Received<T> {
  /** The event. */
  readonly message: T;
  /**
   * Position in the stream. Only the last event of a batch has the batch's sequence, and the others the one before. So
   * `from: { after: sequence }` skips no event.
   */
  readonly sequence: number;
  /** The subject in NATS. */
  readonly subject: string;
  /** When NATS stored it: milliseconds since the Unix epoch. */
  readonly atMs: number;
  /** NATS no longer has some messages before this one. `connections()` yields a `gap` instead. */
  readonly afterGap?: true;
}

/** An event in the loop's body. Call the functions before the body ends. They need the option `durable`. */
export interface Delivered<T> extends Received<T> {
  /** 1, and one more each time that the event comes again after a failure. The first crashes at an event may not count. */
  readonly attempt: number;
  /** The event has failed, and shall come again after a delay. After an exception or a `break`, only replicas have that delay. */
  readonly retry: (reason?: unknown) => void;
  /** The event is bad. It is listed, and comes again only after `redeliver`. If this rejects, the event has failed. */
  readonly setAside: (reason?: unknown) => Promise<void>;
}

export type Answers = Pick<Delivered<unknown>, "retry" | "setAside">;

/** An event that the subscriber may get. */
export interface Offer<T> extends Omit<Received<T>, "message"> {
  readonly place: Place;
  /** Present if the event was set aside, at this time, and is delivered again. */
  readonly setAsideAtMs?: number;
  readonly content: { readonly message: T } | { readonly invalid: Error };
}

/** An invalid message counts as one event. */
export function offersOf<T>(topic: Topic<T>, stored: StreamMessage): readonly Offer<T>[] {
  const { seq, subject } = stored;
  const atMs = storedAtMs(stored);
  try {
    return topic.eventsOf(stored).map((message, index, { length }) => {
      const sequence = index === length - 1 ? seq : seq - 1;
      return { content: { message }, place: { sequence: seq, index, atMs }, sequence, subject, atMs };
    });
  } catch (error) {
    const cause = error instanceof Error ? error.message : String(error);
    const invalid = new Error(`message ${seq} of ${topic.stream} is not valid: ${cause}`, { cause: error });
    return [{ content: { invalid }, place: { sequence: seq, index: 0, atMs }, sequence: seq, subject, atMs }];
  }
}

/** Undefined if the stream has no event for missing messages. */
export function gapOffer<T>({ gapOf, subject }: Topic<T>, missing: Missing): Offer<T> | undefined {
  // Only the beginning of a gap stays the same until the subscriber has handled it.
  const place = { sequence: 0, index: Math.max(0, Math.round(missing.fromMs ?? 0)), atMs: 0 };
  return (
    gapOf && { content: { message: gapOf(missing) }, place, sequence: missing.sequence, subject, atMs: missing.toMs }
  );
}

/** Throws if the message is not valid. */
export function delivered<T>(offer: Offer<T>, attempt = 1, answers: Answers = withoutName): Delivered<T> {
  if ("invalid" in offer.content) throw offer.content.invalid;
  return new DeliveredEvent(offer.content.message, offer, attempt, answers);
}

function needsName(): never {
  throw new Error("only a subscription with a name can retry an event or set it aside: add the option durable");
}

const withoutName: Answers = { retry: needsName, setAside: async () => needsName() };

/** The functions are no fields, so `structuredClone` and `postMessage` can copy an event. */
class DeliveredEvent<T> implements Delivered<T> {
  readonly message: T;
  readonly sequence: number;
  readonly subject: string;
  readonly atMs: number;
  readonly attempt: number;
  declare readonly afterGap?: true;
  readonly #answers: Answers;

  constructor(message: T, { sequence, subject, atMs, afterGap }: Offer<T>, attempt: number, answers: Answers) {
    this.message = message;
    this.sequence = sequence;
    this.subject = subject;
    this.atMs = atMs;
    this.attempt = attempt;
    if (afterGap) this.afterGap = true;
    this.#answers = answers;
  }

  get retry(): Answers["retry"] {
    return (reason) => this.#answers.retry(reason);
  }

  get setAside(): Answers["setAside"] {
    return (reason) => this.#answers.setAside(reason);
  }
}
