/** A client's connection to the streams of memory-jetstream.ts, with those methods of the package `nats` that the library calls. */
import { type ConsumerConfig, ErrorCode, NatsError } from "nats";
import { apiCodes } from "../../../../src/cluster/bus/nats-fault.ts";
import { apiError, contentOf, MemoryConsumer, type MemoryStream, matches, type Pull } from "./memory-jetstream.ts";

export class MemoryServer {
  readonly streams = new Map<string, MemoryStream>();
  readonly subscriptions = new Set<{ readonly subject: string; readonly owner: MemoryConnection }>();
  /** Each request so far, as in "update position-audit". */
  readonly requests: string[] = [];
  /** Returns the error with which a request fails. */
  fault: (request: string) => Error | undefined | false = () => undefined;
  /** So many of the next deliveries get lost. */
  lostDeliveries = 0;

  stream(name: string): MemoryStream {
    const stream = this.streams.get(name);
    if (stream === undefined) throw apiError(apiCodes.streamNotFound);
    return stream;
  }

  infoOf(consumer: MemoryConsumer): object {
    return consumer.info([...this.subscriptions].some(({ subject }) => subject === consumer.config.deliver_subject));
  }
}

/** So many names has one answer. It is small, so that tests reach the second page. */
const pageNames = 64;
const addressInUse = 10_013;

interface Fetch {
  readonly max_messages: number;
  readonly expires: number;
  callback(message: object): void;
}

export class MemoryConnection {
  readonly options: { readonly inboxPrefix: string | undefined };
  readonly #server: MemoryServer;
  readonly #closed = Promise.withResolvers<Error | undefined>();
  #isClosed = false;
  /** While it is pending, nothing of this process reaches the server. */
  #frozen: PromiseWithResolvers<void> | undefined;

  constructor(server: MemoryServer, inboxPrefix: string | undefined) {
    this.#server = server;
    this.options = { inboxPrefix };
  }

  freeze(): void {
    this.#frozen = Promise.withResolvers();
  }

  thaw(): void {
    this.#frozen?.resolve();
    this.#frozen = undefined;
  }

  /** The server notices that at once. */
  kill(): void {
    this.freeze();
    for (const one of this.#server.subscriptions) if (one.owner === this) this.#server.subscriptions.delete(one);
  }

  isClosed = (): boolean => this.#isClosed;
  closed = (): Promise<Error | undefined> => this.#closed.promise;
  flush = (): Promise<void> => Promise.resolve();

  async close(error?: Error): Promise<void> {
    this.#isClosed = true;
    this.#closed.resolve(error);
  }

  subscribe(subject: string): object {
    const subscription = { subject, owner: this };
    this.#server.subscriptions.add(subscription);
    return { unsubscribe: () => this.#server.subscriptions.delete(subscription) };
  }

  request(subject: string, body = "{}"): Promise<object> {
    const [, , kind, , name = ""] = subject.split(".");
    return this.#ask(kind === "STREAM" ? "end" : "names", () => {
      const stream = this.#server.streams.get(name);
      const [all, { offset }] = [[...(stream?.consumers.keys() ?? [])], JSON.parse(body)];
      const names = { consumers: all.length === 0 ? null : all.slice(offset, offset + pageNames), total: all.length };
      const found = kind === "STREAM" ? stream?.info() : names;
      return { json: () => (stream ? found : { error: apiError(apiCodes.streamNotFound).api_error }) };
    });
  }

  async jetstreamManager({ checkAPI = true }): Promise<object> {
    if (checkAPI) await this.#ask("account", () => undefined);
    const server = this.#server;
    const list = async function* <T>(items: Promise<Iterable<T>>): AsyncGenerator<T> {
      yield* await items;
    };
    const streams = {
      names: () => list(this.#ask("streams", () => [...server.streams.keys()])),
      info: (name: string) => this.#ask("stream", () => server.stream(name).info()),
      getMessage: (name: string, { seq, next_by_subj }: { seq: number; next_by_subj?: string }) =>
        this.#ask("message", () => {
          if (seq < 1) throw new NatsError("bad request", "400");
          const { messages } = server.stream(name);
          const found = messages.find((one) =>
            next_by_subj ? one.seq >= seq && matches(next_by_subj, one.subject) : one.seq === seq,
          );
          if (found === undefined) throw apiError(apiCodes.messageNotFound);
          return { ...contentOf(found), time: new Date(found.atMs) };
        }),
    };
    const all = (name: string) => [...server.stream(name).consumers.values()].map((one) => server.infoOf(one));
    const consumers = { ...this.#consumerRequests(), list: (name: string) => list(this.#ask("list", () => all(name))) };
    const getPullConsumerFor = ({ stream_name, name }: { stream_name: string; name: string }) => ({
      info: () => consumers.info(stream_name, name),
      fetch: (request: Fetch) =>
        this.#ask(`fetch ${request.max_messages}`, () =>
          this.#pull(server.stream(stream_name).consumer(name), request),
        ),
    });
    return { streams, consumers, jetstream: () => ({ consumers: { getPullConsumerFor } }) };
  }

  #consumerRequests() {
    const server = this.#server;
    const change = (consumer: MemoryConsumer, config: Partial<ConsumerConfig>): object => {
      const [old, { deliver_subject = old }] = [consumer.config.deliver_subject, config];
      if (deliver_subject !== old && [...server.subscriptions].some(({ subject }) => subject === old))
        throw apiError(addressInUse);
      consumer.config = { ...consumer.config, ...config };
      return server.infoOf(consumer);
    };
    return {
      info: (stream: string, name: string) =>
        this.#ask(`info ${name}`, () => server.infoOf(server.stream(stream).consumer(name))),
      update: (stream: string, name: string, config: Partial<ConsumerConfig>) =>
        this.#ask(`update ${name}`, () => change(server.stream(stream).consumer(name), config)),
      delete: (stream: string, name: string) =>
        this.#ask(`delete ${name}`, () =>
          server.stream(stream).consumers.delete(server.stream(stream).consumer(name).name),
        ),
      add: (streamName: string, config: Partial<ConsumerConfig>) => {
        const name = config.durable_name ?? `temporary${server.requests.length}x${crypto.randomUUID()}`;
        return this.#ask(`add ${name}`, () => {
          const stream = server.stream(streamName);
          if (Buffer.byteLength(config.description ?? "") > 4_096) throw new Error("the description is too long");
          const consumer = stream.consumers.get(name) ?? new MemoryConsumer(stream, name, config);
          stream.consumers.set(name, consumer);
          return change(consumer, config);
        });
      },
    };
  }

  #pull(consumer: MemoryConsumer, { max_messages, expires, callback }: Fetch): object {
    const ended = Promise.withResolvers<void>();
    const stop = (): void => {
      clearTimeout(timer);
      pull.left = 0;
      consumer.pulls.delete(pull);
      ended.resolve();
    };
    const timer = setTimeout(stop, expires);
    const pull: Pull = {
      left: max_messages,
      deliver: (message) => {
        const answers = ["ack", "nak", "working"].map((name) => [name, this.#unlessCut(Reflect.get(message, name))]);
        if (this.#server.lostDeliveries > 0) this.#server.lostDeliveries--;
        else if (!this.#frozen) callback({ ...message, ...Object.fromEntries(answers) });
        if (pull.left === 0) stop();
      },
    };
    consumer.pulls.add(pull);
    consumer.deliver();
    return { closed: () => ended.promise, stop };
  }

  #unlessCut(answer: (delayMs?: number) => void): (delayMs?: number) => void {
    return (delayMs) => {
      if (this.#isClosed) throw NatsError.errorForCode(ErrorCode.ConnectionClosed);
      if (!this.#frozen) answer(delayMs);
    };
  }

  /** A request takes a millisecond. */
  async #ask<T>(request: string, answer: () => T): Promise<T> {
    await new Promise((resolve) => setTimeout(resolve, 1));
    await this.#frozen?.promise;
    if (this.#isClosed) throw NatsError.errorForCode(ErrorCode.ConnectionClosed);
    this.#server.requests.push(request);
    const fault = this.#server.fault(request);
    if (fault) throw fault;
    return answer();
  }
}
