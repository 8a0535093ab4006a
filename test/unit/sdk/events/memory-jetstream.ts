/**
 * The part of JetStream that `baton/events` uses, in memory: streams, consumers, acknowledgements and pull requests.
 *
 * The tests in test/system/subscribers run the library against real servers. This one lets minutes pass in milliseconds.
 */
import { AckPolicy, type ConsumerConfig, DeliverPolicy, millis, NatsError } from "nats";
import { apiCodes } from "../../../../src/cluster/bus/nats-fault.ts";

export interface Message {
  readonly seq: number;
  readonly subject: string;
  readonly text: string;
  readonly atMs: number;
}

/** An open request for messages. */
export interface Pull {
  left: number;
  deliver(message: object): void;
}

export function apiError(code: number): NatsError {
  const error = new NatsError(`error ${code} of JetStream`, "404");
  return Object.assign(error, { api_error: { code: 404, err_code: code, description: error.message } });
}

export function matches(filter: string | undefined, subject: string): boolean {
  return new RegExp(`^${(filter ?? ">").replaceAll(".", "\\.").replaceAll("*", "[^.]+").replace(">", ".+")}$`).test(
    subject,
  );
}

export function contentOf({ seq, subject, text }: Message): object {
  return { seq, subject, data: Buffer.from(text), string: () => text, json: () => JSON.parse(text) };
}

export class MemoryStream {
  readonly name: string;
  readonly consumers = new Map<string, MemoryConsumer>();
  messages: Message[] = [];
  createdMs = Date.now();
  last = { seq: 0, atMs: 0 };

  constructor(name: string) {
    this.name = name;
  }

  publish(subject: string, text: string): void {
    this.last = { seq: this.last.seq + 1, atMs: Date.now() };
    this.messages.push({ ...this.last, subject, text });
    for (const consumer of this.consumers.values()) consumer.deliver();
  }

  /** Removes the messages up to this one. */
  expire(seq = this.last.seq): void {
    this.messages = this.messages.filter((message) => message.seq > seq);
  }

  /** Loses the messages after this one, and uses their sequences again. */
  rollBack(seq: number): void {
    this.messages = this.messages.filter((message) => message.seq <= seq);
    this.last = { seq, atMs: this.messages.at(-1)?.atMs ?? 0 };
  }

  consumer(name: string): MemoryConsumer {
    const consumer = this.consumers.get(name);
    if (consumer === undefined) throw apiError(apiCodes.consumerNotFound);
    return consumer;
  }

  info(): object {
    const [first] = this.messages;
    const time = (ms = 0): string => new Date(ms).toISOString();
    const state = {
      ...{ messages: this.messages.length, first_seq: first?.seq ?? 0, last_seq: this.last.seq },
      ...{ first_ts: time(first?.atMs), last_ts: time(this.last.atMs) },
    };
    return { config: { name: this.name }, created: time(this.createdMs), state };
  }
}

export class MemoryConsumer {
  readonly name: string;
  config: Partial<ConsumerConfig>;
  readonly pulls = new Set<Pull>();
  /** Each answer of a client, as in "ack 1", "nak 2 1000" or "working 3". */
  readonly answers: string[] = [];
  readonly #stream: MemoryStream;
  readonly #unacknowledged = new Map<number, { count: number; dueAtMs: number }>();
  /** The messages that a start at the newest of each subject passes. */
  readonly #skipped: readonly Message[];
  #lastSeq: number;
  #deliveries = 0;
  #activeAtMs: number | undefined;

  constructor(stream: MemoryStream, name: string, config: Partial<ConsumerConfig>) {
    this.#stream = stream;
    this.name = name;
    this.config = config;
    const { messages, last } = stream;
    const { deliver_policy: policy, opt_start_seq = 0, opt_start_time } = config;
    const first = messages.find(
      ({ seq, atMs }) => seq >= opt_start_seq && (opt_start_time === undefined || atMs >= Date.parse(opt_start_time)),
    );
    this.#lastSeq = first === undefined || policy === DeliverPolicy.New ? last.seq : first.seq - 1;
    const isReplaced = (one: Message) => messages.some(({ seq, subject }) => subject === one.subject && seq > one.seq);
    this.#skipped = policy === DeliverPolicy.LastPerSubject ? messages.filter(isReplaced) : [];
  }

  info(isBound: boolean): object {
    const open = this.#open().map(({ seq }) => seq);
    return {
      ...{ name: this.name, stream_name: this.#stream.name, config: { ...this.config }, push_bound: isBound },
      ...{ num_pending: this.#pending().length, num_ack_pending: open.length, num_waiting: this.pulls.size },
      delivered: {
        ...{ consumer_seq: this.#deliveries, stream_seq: this.#lastSeq },
        last_active: this.#activeAtMs && new Date(this.#activeAtMs).toISOString(),
      },
      // A real server's floor is of no use while nothing is unacknowledged.
      ack_floor: { stream_seq: open.length === 0 ? 0 : Math.min(...open) - 1 },
    };
  }

  /** Serves the open requests, first with the messages that are due again. */
  deliver(): void {
    for (const pull of this.pulls)
      while (pull.left > 0) {
        const due = this.#open().find(({ seq }) => (this.#unacknowledged.get(seq)?.dueAtMs ?? 0) <= Date.now());
        const message = due ?? this.#pending()[0];
        if (message === undefined) return;
        pull.left--;
        pull.deliver(this.#deliveryOf(message));
      }
  }

  #open(): Message[] {
    return this.#stream.messages.filter(({ seq }) => this.#unacknowledged.has(seq));
  }

  #pending(): Message[] {
    const filter = this.config.filter_subject;
    return this.#stream.messages.filter(
      (one) => one.seq > this.#lastSeq && matches(filter, one.subject) && !this.#skipped.includes(one),
    );
  }

  #deliveryOf(message: Message): object {
    const { seq, atMs } = message;
    const waitMs = millis(this.config.ack_wait ?? 0);
    const state = { count: (this.#unacknowledged.get(seq)?.count ?? 0) + 1, dueAtMs: Date.now() + waitMs };
    if (this.config.ack_policy === AckPolicy.Explicit) this.#unacknowledged.set(seq, state);
    this.#lastSeq = Math.max(this.#lastSeq, seq);
    this.#activeAtMs = Date.now();
    let isAnswered = false;
    const answer = (word: string, delayMs: number): void => {
      if (isAnswered) return;
      isAnswered = word !== "working";
      this.answers.push(word === "nak" ? `nak ${seq} ${delayMs}` : `${word} ${seq}`);
      const present = this.#unacknowledged.get(seq);
      if (word === "ack") this.#unacknowledged.delete(seq);
      else if (present) present.dueAtMs = Date.now() + delayMs;
      setTimeout(() => this.deliver(), 1);
    };
    const counts = {
      deliverySequence: ++this.#deliveries,
      deliveryCount: state.count,
      pending: this.#pending().length,
    };
    return {
      ...{ ...contentOf(message), info: { ...counts, timestampNanos: atMs * 1e6 }, redelivered: state.count > 1 },
      ack: () => answer("ack", 0),
      nak: (delayMs = 0) => answer("nak", delayMs),
      working: () => answer("working", waitMs),
    };
  }
}
