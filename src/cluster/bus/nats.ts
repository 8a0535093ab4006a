/** The bus on NATS and JetStream. Connects in the background, retries without limit, and drains on disposal. */

import { Events, type NatsConnection, type Subscription } from "nats";
import { flowStreamName } from "../../core/flow/events.ts";
import { abortable } from "../../runtime/abortable.ts";
import { systemClock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { FlowProof } from "../authority/flow-proof.ts";
import type { Identity } from "../authority/identity.ts";
import { ownIdentity } from "../authority/own-identity.ts";
import {
  type Bus,
  BusError,
  type BusMessage,
  type ConsumeOptions,
  type ExistingStream,
  type PublishOptions,
  type StreamConfig,
  type StreamRange,
} from "./bus.ts";
import { raiseConsumerLimit } from "./consumer-limit.ts";
import { credentialsOf, tlsOf } from "./nats-credentials.ts";
import { apiCode, apiCodes, connectFault, plainServers, streamMissing, translated } from "./nats-fault.ts";
import { liveOptions } from "./nats-internals.ts";
import { batchesOf, isFlowSubject, publishMessage, subscribeInOrder } from "./nats-messages.ts";
import { NatsRefusals } from "./nats-refusals.ts";
import {
  createStream,
  deleteStream,
  isStreamListed,
  type MessageQuery,
  readMessage,
  readRange,
  requestTimeoutMs,
  type StoredMessage,
} from "./nats-streams.ts";
import { ServerPool } from "./server-pool.ts";
import { StreamClock } from "./stream-clock.ts";
import { StreamGuard, type StreamSighting } from "./stream-guard.ts";

export interface BusTls {
  readonly caFile: string;
  readonly certFile?: string;
  readonly keyFile?: string;
}

export interface ConnectBusOptions {
  /** "host:port" or "nats://host:port". The bus connects to any of them. */
  readonly servers: readonly string[];
  /** The bus also uses the servers that its identity has learnt from the coordinators. */
  readonly learns?: boolean;
  /** Shown in the server's list of connections. */
  readonly name: string;
  readonly tls?: BusTls;
  /** Whom the connection acts as. */
  readonly identity?: Identity | undefined;
  /** Gets a line whenever the connection is lost, impossible or established. */
  readonly log?: Logger;
}

const reconnectWaitMs = 250;
const reconnectJitterMs = 250;
/** A server that answers no ping for twice this time counts as disconnected. */
const pingIntervalMs = 5_000;
const drainTimeoutMs = 2_000;
/** Interval at which a consumed stream is checked for deletion, replacement and rollback. */
const guardIntervalMs = 5_000;

/** Starts connecting and returns at once. Operations that need the server wait for it. */
export function connectBus(options: ConnectBusOptions): NatsBus {
  return new NatsBus(options);
}

export class NatsBus implements Bus {
  readonly #listeners = new Set<(connected: boolean) => void>();
  readonly #connection: Promise<NatsConnection>;
  readonly #closed = new AbortController();
  readonly #guard = new StreamGuard({ see: (stream) => this.#see(stream), intervalMs: guardIntervalMs });
  readonly #proof: FlowProof | undefined;
  readonly #streamClock: StreamClock | undefined;
  readonly #pool: ServerPool;
  readonly #log: Logger | undefined;
  readonly #refusals: NatsRefusals;
  #established: NatsConnection | undefined;
  #connected = false;
  /** Aborts when the present connection is lost. */
  #lost = new AbortController();
  #checksKeys = false;
  #fault = "connecting";

  constructor(options: ConnectBusOptions) {
    const { identity = ownIdentity() } = options;
    this.#proof = identity && new FlowProof(identity);
    this.#streamClock = identity && new StreamClock(systemClock, () => identity.expiresAtMs);
    this.#pool = new ServerPool(options.servers, options.learns === true ? identity : undefined);
    this.#log = options.log;
    this.#refusals = new NatsRefusals(options.log);
    this.#connection = this.#connect(options, identity);
    this.#connection.then(
      (connection) => {
        if (identity !== undefined) this.#useTlsWhenRequired(connection, identity);
        this.#follow(connection);
      },
      () => this.#setConnected(false),
    );
  }

  /** The server keeps a connection that began without TLS. The client reads its options again when it reconnects. */
  #useTlsWhenRequired(connection: NatsConnection, identity: Identity): void {
    const options = liveOptions(connection);
    const update = (): void => {
      if (identity.trust.plainAccepted || options.tls?.ca !== undefined) return;
      Object.assign(options, tlsOf(identity));
      // Fails only if the connection is closed.
      connection.reconnect().catch(() => undefined);
    };
    update();
    const change = identity.onChange(update);
    this.#closed.signal.addEventListener("abort", () => change[Symbol.dispose](), { once: true });
  }

  /** Resolves when the bus has connected once. For features outside of {@link Bus}, such as key-value stores. */
  connection(signal: AbortSignal): Promise<NatsConnection> {
    return abortable(this.#connection, signal);
  }

  /** Whether the server that the bus reached last has asked for this member's key. */
  async checksKeys(signal: AbortSignal): Promise<boolean> {
    await this.connection(signal);
    return this.#checksKeys;
  }

  get connected(): boolean {
    return this.#connected;
  }

  get isStalled(): boolean {
    return this.#connected && this.#pool.isFailing;
  }

  get isClustered(): boolean {
    return this.#established?.info?.cluster !== undefined;
  }

  /** Why there is no connection, or what the server has just refused; otherwise undefined. */
  get trouble(): string | undefined {
    if (this.#connected) return this.#refusals.trouble ?? this.#streamClock?.trouble;
    return `no connection to NATS at ${plainServers(this.#pool.names)}: ${this.#fault}`;
  }

  onStatus(listener: (connected: boolean) => void): Disposable {
    this.#listeners.add(listener);
    return { [Symbol.dispose]: () => void this.#listeners.delete(listener) };
  }

  async ensureStream(config: StreamConfig, signal: AbortSignal, existing: ExistingStream = "set"): Promise<void> {
    await this.#ask(`create the stream ${config.name}`, signal, (to) => createStream(to, config, existing));
    await this.#ask(`configure the stream ${config.name}`, signal, (to) => raiseConsumerLimit(to, config.name));
  }

  /** Does nothing if the stream does not exist. */
  async deleteStream(stream: string, signal: AbortSignal): Promise<void> {
    await this.#ask(`delete the stream ${stream}`, signal, (to) => deleteStream(to, stream));
  }

  /** Every member may ask this, whatever it may read. */
  async hasStream(stream: string, signal: AbortSignal): Promise<boolean> {
    return await this.#ask("list the streams", signal, (to) => isStreamListed(to, stream));
  }

  async streamRange(stream: string, signal: AbortSignal): Promise<StreamRange> {
    return await this.#ask(`read the state of the stream ${stream}`, signal, (to) => readRange(to, stream));
  }

  async #see(stream: string): Promise<StreamSighting | undefined> {
    try {
      return await this.streamRange(stream, this.#closed.signal);
    } catch (error) {
      if (error instanceof BusError && apiCode(error.cause) === apiCodes.streamNotFound) return undefined;
      throw error;
    }
  }

  async lastSequence(stream: string, subject: string, signal: AbortSignal): Promise<bigint> {
    return (await this.storedMessage(stream, { last_by_subj: subject }, signal))?.sequence ?? 0n;
  }

  async messageAt(stream: string, sequence: bigint, signal: AbortSignal): Promise<BusMessage | undefined> {
    return await this.storedMessage(stream, { seq: Number(sequence) }, signal);
  }

  async storedMessage(stream: string, which: MessageQuery, signal: AbortSignal): Promise<StoredMessage | undefined> {
    return await this.#ask(`read a message of the stream ${stream}`, signal, (to) => readMessage(to, stream, which));
  }

  async publish(subject: string, data: Uint8Array, options: PublishOptions): Promise<bigint> {
    await this.#whenConnected(options.signal);
    const lost = this.#lost.signal;
    return await this.#ask(
      `publish on ${subject}`,
      options.signal,
      (to) => abortable(this.#publish(to, subject, data, options.messageId), lost),
      isFlowSubject(subject) ? streamMissing : "its stream is missing: a coordinator creates it when it starts",
    );
  }

  #publish(to: NatsConnection, subject: string, data: Uint8Array, messageId: string): Promise<bigint> {
    if (this.#streamClock === undefined || !isFlowSubject(subject))
      return publishMessage(to, { subject, data, messageId });
    return this.#streamClock.publish({
      messageId,
      publish: (id, atMs) => publishMessage(to, { subject, data, messageId: id }, this.#proof?.prove(data, atMs)),
      storedAtMs: async (sequence) => (await readMessage(to, flowStreamName, { seq: Number(sequence) }))?.storedAtMs,
    });
  }

  async *consume(options: ConsumeOptions): AsyncGenerator<readonly BusMessage[], void, undefined> {
    await this.#whenConnected(options.signal);
    const lost = new AbortController();
    using _status = this.onStatus((connected) => {
      if (!connected) lost.abort(new BusError(`the connection was lost while consuming ${options.subject}`));
    });
    using _refusals = this.#refusals.watch(options.stream, (cause) => lost.abort(new BusError(cause)));
    using _guard =
      options.identity === undefined
        ? undefined
        : this.#guard.watch(options.stream, options.identity, (error) => lost.abort(error));
    const stop = AbortSignal.any([options.signal, lost.signal, this.#closed.signal]);
    let subscribing: ReturnType<typeof subscribeInOrder> | undefined;
    try {
      const subscription = await this.#ask(`consume ${options.subject}`, stop, (to) => {
        subscribing = subscribeInOrder(to, options);
        return subscribing;
      });
      yield* batchesOf(subscription, { ...options, signal: stop }, this.#proof);
    } finally {
      // After an abort, the server may still confirm the subscription. Its messages would pile up in memory.
      void subscribing?.then((subscription) => subscription.unsubscribe()).catch(() => undefined);
    }
  }

  announce(subject: string, data: Uint8Array): void {
    if (!this.#connected) return;
    this.#connection.then(
      (connection) => !connection.isClosed() && connection.publish(subject, data),
      () => undefined,
    );
  }

  listen(subject: string, listener: (data: Uint8Array) => void): Disposable {
    let subscription: Subscription | undefined;
    let stopped = false;
    this.#connection.then(
      (connection) => {
        if (stopped || connection.isClosed()) return;
        subscription = connection.subscribe(subject, {
          callback: (error, message) => {
            if (error === null) listener(message.data);
          },
        });
      },
      () => undefined,
    );
    return {
      [Symbol.dispose]: () => {
        stopped = true;
        subscription?.unsubscribe();
      },
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const wasConnected = this.#connected;
    this.#closed.abort(new BusError("the bus is closed"));
    const connection = await this.#connection.catch(() => undefined);
    if (connection === undefined || connection.isClosed()) return;
    if (wasConnected) await Promise.race([connection.drain(), timeout(drainTimeoutMs)]).catch(() => undefined);
    await connection.close();
  }

  async #connect(options: ConnectBusOptions, identity: Identity | undefined): Promise<NatsConnection> {
    for (;;) {
      try {
        return await this.#pool.connect({
          name: options.name,
          maxReconnectAttempts: -1,
          reconnectTimeWait: reconnectWaitMs,
          reconnectJitter: reconnectJitterMs,
          pingInterval: pingIntervalMs,
          // Otherwise the client records two stack traces for every request.
          noAsyncTraces: true,
          timeout: requestTimeoutMs,
          ...(options.tls === undefined ? {} : { tls: options.tls }),
          ...credentialsOf(identity, (checksKeys) => {
            this.#checksKeys = checksKeys;
          }),
        });
      } catch (error) {
        if (this.#closed.signal.aborted) throw error;
        this.#noteFault(connectFault(error));
        await timeout(reconnectWaitMs + Math.random() * reconnectJitterMs);
        this.#closed.signal.throwIfAborted();
      }
    }
  }

  #follow(connection: NatsConnection): void {
    this.#established = connection;
    this.#setConnected(true);
    const watch = async (): Promise<void> => {
      for await (const status of connection.status()) {
        if (status.type === Events.Disconnect) this.#setConnected(false);
        if (status.type === Events.Reconnect) this.#setConnected(true);
        if (status.permissionContext !== undefined) this.#refusals.note(status.permissionContext);
      }
    };
    watch().then(
      () => this.#setConnected(false),
      () => this.#setConnected(false),
    );
  }

  #noteFault(fault: string): void {
    if (this.#fault === fault) return;
    this.#fault = fault;
    this.#log?.warn(`${this.trouble}; trying again`);
  }

  #setConnected(connected: boolean): void {
    if (this.#connected === connected) return;
    this.#connected = connected;
    if (!connected) this.#lost.abort(new BusError("the connection to NATS was lost before the answer came"));
    if (connected) {
      this.#lost = new AbortController();
      this.#fault = "";
      this.#log?.info({ servers: plainServers(this.#pool.names) }, "connected to NATS");
    } else if (!this.#closed.signal.aborted) this.#noteFault("the connection was lost");
    for (const listener of [...this.#listeners]) listener(connected);
  }

  async #whenConnected(signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    this.#closed.signal.throwIfAborted();
    if (this.#connected) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    using _status = this.onStatus((connected) => connected && resolve());
    await abortable(promise, signal, this.#closed.signal);
  }

  async #ask<T>(
    what: string,
    signal: AbortSignal,
    op: (connection: NatsConnection) => Promise<T>,
    unanswered?: string,
  ): Promise<T> {
    const closed = this.#closed.signal;
    const connection = this.#connected ? await this.#connection : await abortable(this.#connection, signal, closed);
    return await translated(what, abortable(op(connection), signal, closed), unanswered);
  }
}

function timeout(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
